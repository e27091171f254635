// Package conformance runs the official Go client's published test suite, with ctl as the agent that the tests start.
//
// tests.txt lists the tests and their expected results. `make test-integration` runs the quick ones, `make long
// conformance` all of them. A test that is listed as failing must fail there, so that the list stays correct and every
// change in the results is noticed.
//
// The suite is downloaded like any module, under its own license. If one of its tests fails, ctl is changed for all
// clients, not only for the test.
//
// Source: github.com/hashicorp/consul/api, at the version in suite/go.mod.
package conformance
