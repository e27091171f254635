// Package apiclient tests a client that oapi-codegen generates from the description of the HTTP API.
package apiclient
