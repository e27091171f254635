// Package apiclient tests a client that oapi-codegen generates from the OpenAPI document.
package apiclient
