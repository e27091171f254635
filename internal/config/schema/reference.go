package schema

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

// JSONSchema returns the JSON Schema (draft 2020-12) of a configuration file, for editors. Old names
// are included and marked as deprecated.
func (s *Schema) JSONSchema() ([]byte, error) {
	root := jsonSchemaForObject(s.root)
	root["$schema"] = "https://json-schema.org/draft/2020-12/schema"
	root["title"] = "ctl agent configuration"
	root["$defs"] = map[string]any{
		"service": jsonSchemaForObject(s.definitions[serviceDefinition]),
		"check":   jsonSchemaForObject(s.definitions[checkDefinition]),
		"watch":   jsonSchemaForObject(s.definitions[watchDefinition]),
		"mirror":  jsonSchemaForObject(s.definitions[mirrorDefinition]),
	}
	out, err := json.MarshalIndent(root, "", "  ")
	return append(out, '\n'), err
}

func jsonSchemaForObject(k *Key) map[string]any {
	properties := map[string]any{}
	for _, c := range k.children {
		properties[c.baseName()] = jsonSchemaForKey(c)
	}
	return map[string]any{"type": "object", "properties": properties, "additionalProperties": false}
}

func jsonSchemaForKey(k *Key) map[string]any {
	s := jsonSchemaForType(k)
	s["description"] = k.Comment + supportStatusNote(k)
	if k.Status == Deprecated {
		s["deprecated"] = true
	}
	if k.Default != "" && k.HasField() {
		s["default"] = jsonDefault(k)
	}
	return s
}

func jsonSchemaForType(k *Key) map[string]any {
	str := map[string]any{"type": "string"}
	switch k.Kind {
	case Bool:
		return map[string]any{"type": "boolean"}
	case Int:
		return map[string]any{"type": "integer"}
	case Float:
		return map[string]any{"type": "number"}
	case Duration:
		return map[string]any{"type": "string", "pattern": `^([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h))+$|^0$|^$`}
	case Strings:
		return map[string]any{"type": "array", "items": str}
	case StringOrStrings:
		return map[string]any{"anyOf": []any{str, map[string]any{"type": "array", "items": str}}}
	case StringMap:
		return map[string]any{"type": "object", "additionalProperties": str}
	case Object:
		if k.definition != 0 {
			return jsonSchemaForDefinition(k)
		}
		object := jsonSchemaForObject(k)
		if k.named {
			object["additionalProperties"] = jsonSchemaForObject(k)
		}
		return object
	case Objects:
		return map[string]any{"type": "array", "items": jsonSchemaForDefinition(k)}
	case FreeForm:
		return map[string]any{"type": "object"}
	default:
		return str
	}
}

func jsonSchemaForDefinition(k *Key) map[string]any {
	switch k.definition {
	case serviceDefinition:
		return map[string]any{"$ref": "#/$defs/service"}
	case checkDefinition:
		return map[string]any{"$ref": "#/$defs/check"}
	case watchDefinition:
		return map[string]any{"$ref": "#/$defs/watch"}
	case mirrorDefinition:
		return map[string]any{"$ref": "#/$defs/mirror"}
	case FreeForm:
		return map[string]any{"type": "object"}
	default:
		return jsonSchemaForObject(k)
	}
}

func jsonDefault(k *Key) any {
	if k.Kind == Duration {
		return k.Default
	}
	return k.DefaultValue()
}

// supportStatusNote returns the text that the reference adds for keys that have no effect or are rejected.
func supportStatusNote(k *Key) string {
	switch k.Status {
	case Unimplemented:
		if missing, _ := unsupportedSecurityFeature(k.Path); missing != "" {
			return " Refused: the agent does not start, because it does not support " + k.Capability + " yet."
		}
		return " Accepted with a warning: ctl does not support " + k.Capability + " yet."
	case Ignored:
		return " Accepted with a warning, without effect: it is " + k.Capability + "."
	case Enterprise:
		return " Consul Enterprise: accepted with a warning, without effect."
	case Forbidden:
		return " Consul Enterprise: refused."
	default:
		return ""
	}
}

// MarkdownReference returns the configuration reference page.
func (s *Schema) MarkdownReference() []byte {
	var b strings.Builder
	b.WriteString(referenceHead)
	for _, section := range []struct {
		title, text string
		has         func(*Key) bool
	}{
		{"Settings", "", func(k *Key) bool { return k.appendTo != "" || k.HasField() && k.Kind != Object }},
		{"Settings of later capabilities", "These settings are accepted, with the types below. Each causes a warning and has no effect yet. With those marked *refused* the agent does not start, because it would run without a protection that the configuration requires.\n\n",
			func(k *Key) bool { return !k.HasField() && k.Status == Unimplemented && k.Kind != Object }},
		{"Old names", "Each causes a warning. If both names are set, the new one is used.\n\n", func(k *Key) bool { return k.Status == Deprecated }},
		{"Settings without effect", "", func(k *Key) bool {
			return !k.HasField() && (k.Status == Ignored || k.Status == Enterprise || k.Status == Forbidden) && k.Kind != Object
		}},
	} {
		fmt.Fprintf(&b, "\n## %s\n\n%s", section.title, section.text)
		b.WriteString("| Key | Type | Default | Flag | Reload | Description |\n|---|---|---|---|---|---|\n")
		for _, k := range s.all {
			if section.has(k) {
				b.WriteString(markdownReferenceRow(k))
			}
		}
	}
	return []byte(b.String())
}

const referenceHead = `# Agent configuration

<!-- Generated from internal/config by go generate; do not edit. -->

An agent reads the files given with -config-file and the .json and .hcl files in
the directories given with -config-dir, in the order of the command line. Files
in a directory are sorted by name. Sources are applied in this order, and later
values override earlier ones:

1. the defaults below, and those of -dev,
2. flags with lists, such as -retry-join,
3. files,
4. all other flags,
5. -hcl fragments.

Lists are joined, objects are merged key by key, all other values are replaced.
Keys may be written as below or as in the HTTP API; case and underscores are
ignored. An unknown key or a wrong type is an error that shows file, line and
key. If a key is set twice in one file, the last value is used; an invalid value
is replaced by the default; both cause a warning. Files named .hcl may contain
JSON. Durations are texts such as "30s", "5m", "72h". Addresses may be go-sockaddr
templates such as {{ GetInterfaceIP "eth0" }}. Keys marked "Reload" take effect
with ctl reload or SIGHUP; all others need a restart.
`

func markdownReferenceRow(k *Key) string {
	def := k.Derived
	if k.Default != "" {
		def = "`" + k.Default + "`"
	}
	flag, reload := "", "no"
	if k.Flag != "" {
		flag = "`-" + k.Flag + "`"
	}
	if k.Reload {
		reload = "yes"
	}
	comment := strings.ReplaceAll(k.Comment+supportStatusNote(k), "|", `\|`)
	return fmt.Sprintf("| `%s` | %s | %s | %s | %s | %s |\n", k.Path, typeName(k.Kind), def, flag, reload, comment)
}

func typeName(k Kind) string {
	names := map[Kind]string{
		Bool: "bool", Int: "int", Float: "number", String: "string", Duration: "duration", Strings: "list of strings",
		StringMap: "map of strings", Objects: "list of objects", FreeForm: "object", Object: "object",
	}
	if n, ok := names[k]; ok {
		return n
	}
	return strconv.Itoa(int(k))
}
