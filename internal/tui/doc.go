// Package tui implements the terminal dashboard. A model shows pages, handles keyboard and mouse input, and executes
// the effects that pages request.
//
// Package source defines the data, packages page and pages the pages, and package ui the widgets; layout.go draws the
// header and footer around a page. Invariants: there is one model and one event loop; Update performs no I/O, only
// commands do; at most one state change message is pending, so a stalled terminal causes no backlog; a frame is drawn
// only if its content has changed; a lost connection is displayed and never makes the dashboard exit; the terminal is
// always restored.
package tui
