// Package compat contains black-box tests that ctl agents behave as Consul clients expect: the official Go client works
// with them, and the HTTP API's general rules hold on a real socket.
//
// The tests share one cluster of three servers and a client agent. Behavior that may depend on which agent receives the
// request is tested through the leader, a follower and the client agent. Behavior that can be tested without a process
// is tested in its own package.
//
// Source: the public documentation of Consul's HTTP API, and the published client github.com/hashicorp/consul/api.
package compat
