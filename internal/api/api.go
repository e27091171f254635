// Package api defines the wire types and constants of the HTTP API that more than one package uses. It does not depend
// on package net, so that the state machine can use it. Package client sends requests.
//
// Where a file also imports the official client, github.com/hashicorp/consul/api, that import is named consulapi.
package api
