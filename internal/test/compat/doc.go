// Package compat tests from outside that ctl agents behave as programs for Consul expect: the
// official Go client works with them, and the general rules of the HTTP API are followed on a real
// socket.
//
// It contains only tests. They share one cluster of three servers and a client agent. Rules that
// may depend on the agent that receives the request are tested through the leader, a follower and
// the client agent. Rules that can be tested without a process are tested in their own package.
//
// Source: the public documentation of Consul's HTTP API, and the published client
// github.com/hashicorp/consul/api.
package compat
