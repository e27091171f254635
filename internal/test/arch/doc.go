// Package arch contains the rules for imports between packages, and tests that enforce them and
// other conventions that the compiler does not check.
//
// It contains no code of the program. layers.txt assigns each package to a layer and lists its
// allowed imports; libraries.txt lists the packages that may use each external library; sleeps.txt
// lists the tests that may wait in real time; guards.txt lists the tests that may depend on speed;
// uncalled.txt lists the functions that the program need not call. A change that needs another line
// in these files is a decision, which is reviewed with the change.
package arch
