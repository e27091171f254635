// Package api reads the dashboard's data from an agent and executes the operator's actions, using the HTTP API, the
// change stream and DNS queries.
//
// Types such as [Node] mirror the API's JSON, without unused fields; their ToRow methods convert them to the types in
// package source. This package sends each request once; package watcher repeats requests and stores the results.
//
// A file that also imports internal/api names this package tuiapi.
package api
