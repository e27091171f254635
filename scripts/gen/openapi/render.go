package main

import "slices"

// schemaUsage is how a schema is used.
type schemaUsage struct {
	// inRequest and received are set if requests or responses contain the value.
	inRequest, inResponse bool
	omitComments          bool
}

// render returns the schema in the document.
func (s *schema) render(u schemaUsage) object {
	if s.null && u.inResponse {
		with := *s
		with.null = false
		x := with.render(u)
		if len(x) > 0 && x[0].name == "type" {
			x = slices.Clone(x)
			x[0].value = []any{x[0].value, "null"}
			return x
		}
		return object{{"oneOf", []object{x, {{"type", "null"}}}}}
	}
	switch {
	case s.ref != "":
		return componentRef("schemas", s.ref)
	case s.items != nil:
		return object{{"type", "array"}, {"items", s.items.render(u)}}
	case s.values != nil:
		return object{{"type", "object"}, {"additionalProperties", s.values.render(u)}}
	case s.object:
		return s.renderObject(u)
	case len(s.kinds) > 0:
		var list []object
		var mapping object
		for _, k := range s.kinds {
			ref := componentRef("schemas", k[1])
			list = append(list, ref)
			mapping = append(mapping, member{k[0], ref[0].value})
		}
		return object{{"oneOf", list}, {"discriminator", object{{"propertyName", "Kind"}, {"mapping", mapping}}}}
	case len(s.anyOf) > 0:
		var list []object
		for _, x := range s.anyOf {
			list = append(list, x.render(u))
		}
		return object{{"anyOf", list}}
	case s.basic != nil:
		return s.basic
	}
	return object{}
}

func (s *schema) renderObject(u schemaUsage) object {
	all := object{{"type", "object"}}
	var required []string
	properties := object{}
	for _, p := range s.members {
		x := p.render(u)
		if p.doc != "" && !u.omitComments {
			x = append(slices.DeleteFunc(slices.Clone(x), func(m member) bool { return m.name == "description" }), member{"description", p.doc})
		}
		properties = append(properties, member{p.name, x})
		if p.needed || p.always && !u.inRequest {
			required = append(required, p.name)
		}
	}
	if len(properties) > 0 {
		all = append(all, member{"properties", properties})
	}
	if len(required) > 0 {
		all = append(all, member{"required", required})
	}
	return all
}

// render returns the parameter in the document.
func (p parameter) render() object {
	x := object{{"name", p.name}, {"in", "query"}, {"description", p.doc}}
	if p.required {
		x = append(x, member{"required", true})
	}
	if p.typ == "flag" {
		x = append(x, member{"allowEmptyValue", true})
	}
	return append(x, member{"schema", parameterTypes[p.typ]})
}

// componentRef returns a reference to a component.
func componentRef(kind, name string) object {
	return object{{"$ref", "#/components/" + kind + "/" + name}}
}
