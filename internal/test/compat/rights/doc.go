// Package rights tests which right every route of an agent requires.
//
// rights.txt has a row for each route, with a request and its rights. The test sends the request with tokens that have
// these rights for the exact name, for a prefix and for another name, with each other right, with all and with none, and
// compares the results. The reference page docs/reference/rights.md is generated from it.
//
// Source: the public documentation of the HTTP API, and responses of agents to requests without rights.
package rights

//go:generate go test -run TestPage . -update
