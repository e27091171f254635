// Package top tests `ctl top` and `ctl limit` on real agents with ACLs, while one of 50 callers misbehaves.
//
// The offender must become the first row, and a limit on its token must reject its requests and no others. With -full,
// there are three servers, the other callers fill the whole minute first, and the test also checks the time until the
// offender is first and the others' rate after the limit. That requires an idle host.
package top
