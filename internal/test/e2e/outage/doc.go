// Package outage simulates outages on clusters of real agents with default settings, and checks what an operator learns
// from `ctl dash --once`, `ctl doctor` and `ctl check` 2, 10 and 60 seconds later.
//
// Each command runs on every surviving host, clients included, and must exit within 3 seconds. `make test` omits the
// reports after 60 seconds, which `make long outage` includes.
package outage
