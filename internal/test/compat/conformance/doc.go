// Package conformance runs the published test suite of the official Go client with ctl as the agent
// that the tests start.
//
// tests.txt lists the tests and their expected results. `make test` runs the quick ones, `make long
// conformance` all of them. A test that is listed as failing must fail there, so that the list
// stays correct and every change of the results is noticed.
//
// The suite is downloaded like any module, under its own licence. If one of its tests fails, ctl is
// changed for all clients, not only for the test.
//
// Source: github.com/hashicorp/consul/api, in the version of suite/go.mod.
package conformance
