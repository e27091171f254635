package main

import (
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

// TestDocumentIsValid validates the OpenAPI document with the library that oapi-codegen uses.
func TestDocumentIsValid(t *testing.T) {
	document, err := openapi3.NewLoader().LoadFromFile("../../../internal/httpapi/openapi/openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	if err := document.Validate(t.Context()); err != nil {
		t.Error(err)
	}
	if document.Paths.Len() < 100 {
		t.Errorf("the document has only %d paths", document.Paths.Len())
	}
}
