// Package permissions tests which ACL permissions each agent route requires.
//
// permissions.txt has a row for each route, with a request and its required permissions. The test sends the request
// with tokens that have these permissions for the exact name, for a prefix and for another name, with each other
// permission, with all and with none, and compares the results. The reference page docs/reference/permissions.md is
// generated from it.
//
// Source: the public documentation of the HTTP API, and agents' responses to unauthorized requests.
package permissions

//go:generate go test -run TestPage . -update
