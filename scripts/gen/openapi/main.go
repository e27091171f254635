// Command openapi generates the OpenAPI 3.1 description of the HTTP API.
//
//	go run ./scripts/gen/openapi API PERMISSIONS OUTPUT
//
// API is api.txt, which explains its own format, and PERMISSIONS lists the ACL permissions that each route requires.
// The command fails if an agent route has no operation in API, or if an operation has no route.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/ctl-sh/ctl/internal/agent"
)

func main() {
	if len(os.Args) != 4 {
		fmt.Fprintln(os.Stderr, "usage: gen API PERMISSIONS OUTPUT")
		os.Exit(1)
	}
	if err := generateSpec(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, "gen:", err)
		os.Exit(1)
	}
}

func generateSpec(api, permissions, output string) error {
	description, err := readDescription(api)
	if err != nil {
		return err
	}
	needed, err := readPermissions(permissions)
	if err != nil {
		return err
	}
	tree, err := loadPackageIndex("github.com/ctl-sh/ctl/internal/agent")
	if err != nil {
		return err
	}
	d := &document{description: description, permissions: needed, routes: publicRoutes(agent.Routes()), types: newTypes(tree, description)}
	text, err := d.build()
	if err != nil {
		return err
	}
	var indented bytes.Buffer
	if err := json.Indent(&indented, text, "", " "); err != nil {
		return fmt.Errorf("encode the document: %w", err)
	}
	indented.WriteByte('\n')
	return os.WriteFile(output, indented.Bytes(), 0o644)
}

// object is a JSON object whose members keep their order.
type object []member

type member struct {
	name  string
	value any
}

// MarshalJSON implements json.Marshaler.
func (o object) MarshalJSON() ([]byte, error) {
	text := []byte{'{'}
	for i, m := range o {
		name, err := marshalJSON(m.name)
		value, failed := marshalJSON(m.value)
		if err := errors.Join(err, failed); err != nil {
			return nil, err
		}
		if i > 0 {
			text = append(text, ',')
		}
		text = append(append(append(text, name...), ':'), value...)
	}
	return append(text, '}'), nil
}

// marshalJSON returns the JSON of a value, without escapes for HTML.
func marshalJSON(v any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(v)
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), err
}
