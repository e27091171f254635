// Package dialogs contains the dialogs that filter as the operator types: the global search, the shortcut list and the
// command menu.
//
// Each returns an effect that opens its dialog; closing the dialog yields a further effect, which the model executes.
package dialogs
