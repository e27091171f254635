// Package ui contains the dashboard's widgets and theme: table, tree, text viewer, sparklines, dialogs, text input and
// key map.
//
// Widgets are plain values. They know nothing about the cluster, start no goroutines, do no I/O, and are not safe for
// concurrent use. Invariants: a widget draws only visible lines, none wider than requested; a status is never shown by
// color alone, but also by a glyph and a word; a selection belongs to an object, by ID, and never moves to another one
// when the data, order or filter changes; all external text passes through Sanitize before it is drawn, so that it
// cannot contain terminal escape sequences.
package ui
