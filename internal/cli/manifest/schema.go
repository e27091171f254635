package manifest

import _ "embed" // the schema

//go:generate go run ../../../scripts/gen/manifest

// Schema is the JSON Schema of a document, for editors.
//
//go:embed schema.json
var Schema []byte
