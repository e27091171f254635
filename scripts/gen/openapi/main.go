// Command gen writes the description of the HTTP API in the format OpenAPI 3.1.
//
//	go run ./scripts/gen/openapi API RIGHTS OUTPUT
//
// API is api.txt, which explains its format, and RIGHTS the list of the rights that each route needs. The command fails if a
// route of an agent has no operation in API, or an operation no route, or if the handler of a route reads other parameters in the
// query than API lists.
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
		fmt.Fprintln(os.Stderr, "usage: gen API RIGHTS OUTPUT")
		os.Exit(1)
	}
	if err := generate(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, "gen:", err)
		os.Exit(1)
	}
}

func generate(api, rights, output string) error {
	description, err := readDescription(api)
	if err != nil {
		return err
	}
	needed, err := readRights(rights)
	if err != nil {
		return err
	}
	tree, err := loadTree("github.com/ctl-sh/ctl/internal/agent")
	if err != nil {
		return err
	}
	d := &document{description: description, rights: needed, routes: publicRoutes(agent.Routes()), types: newTypes(tree, description)}
	handlers, err := newHandlers(tree, d.routes)
	if err != nil {
		return err
	}
	if err := handlers.compare(description); err != nil {
		return err
	}
	text, err := d.build()
	if err != nil {
		return err
	}
	var indented bytes.Buffer
	if err := json.Indent(&indented, text, "", " "); err != nil {
		return fmt.Errorf("encode the document: %w", err)
	}
	indented.WriteByte('\n')
	return os.WriteFile(output, indented.Bytes(), 0o644) //nolint:gosec // part of the source tree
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
		name, err := encode(m.name)
		value, failed := encode(m.value)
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

// encode returns the JSON of a value, without escapes for HTML.
func encode(v any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(v)
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), err
}
