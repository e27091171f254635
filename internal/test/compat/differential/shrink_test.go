package differential

import (
	"maps"
	"slices"
	"strings"
)

// shrink removes requests, parameters and JSON members from a finding for as long as the difference remains, in at
// most budget runs. It reports whether the difference appeared again.
func (e *engine) shrink(f *finding, budget int) (reproduced bool) {
	want := signature(f.requests[len(f.requests)-1], f.difference)
	try := func(requests []*request) bool {
		if budget--; budget < 0 {
			return false
		}
		steps := e.run(requests)
		if len(steps) < len(requests) {
			return false
		}
		for _, d := range steps[len(steps)-1].unlisted {
			if signature(requests[len(requests)-1], d) == want {
				f.requests, f.difference = requests, d
				return true
			}
		}
		return false
	}
	last := len(f.requests) - 1
	writes := slices.DeleteFunc(slices.Clone(f.requests[:last]), func(r *request) bool { return !r.isWrite() && r.saveAs == "" })
	if !try(f.requests[last:]) && !try(append(writes, f.requests[last])) && !try(f.requests) {
		return false
	}
	for size := len(f.requests) / 2; size > 0; size /= 2 {
		for end := len(f.requests) - 1; end > 0; end -= size {
			try(slices.Delete(slices.Clone(f.requests), max(0, end-size), end))
		}
	}
	for i := range slices.Backward(f.requests) { // the number of requests no longer changes
		// After a success, position n holds the next variant that has not been tried.
		for n, variants := 0, simplerRequests(f.requests[i]); n < len(variants) && budget > 0; {
			if try(slices.Replace(slices.Clone(f.requests), i, i+1, variants[n])) {
				variants = simplerRequests(f.requests[i])
			} else {
				n++
			}
		}
	}
	for i := len(f.requests) - 2; i >= 0; i-- { // simpler requests may depend on fewer others
		try(slices.Delete(slices.Clone(f.requests), i, i+1))
	}
	return true
}

// simplerRequests returns the variants of r that are simpler in one way.
func simplerRequests(r *request) []*request {
	var variants []*request
	add := func(change func(*request)) {
		variant := *r
		change(&variant)
		variants = append(variants, &variant)
	}
	if r.token != management {
		add(func(v *request) { v.token = management })
	}
	if r.agent != serverName {
		add(func(v *request) { v.agent = serverName })
	}
	if path, query, ok := strings.Cut(r.path, "?"); ok {
		params := strings.Split(query, "&")
		for i := range params {
			add(func(v *request) {
				v.path = path
				v.query(slices.Delete(slices.Clone(params), i, i+1)...)
			})
		}
	}
	if body, ok := decodeJSON(r.body); ok {
		for _, simpler := range simplerValues(body) {
			add(func(v *request) { v.body = encodeJSON(simpler) })
		}
	}
	return variants
}

// simplerValues returns the variants of a JSON value that lack one member or element, at any depth.
func simplerValues(v any) []any {
	var variants []any
	switch v := v.(type) {
	case object:
		for _, name := range sortedKeys(v) {
			without := maps.Clone(v)
			delete(without, name)
			variants = append(variants, without)
			for _, simpler := range simplerValues(v[name]) {
				with := maps.Clone(v)
				with[name] = simpler
				variants = append(variants, with)
			}
		}
	case []any:
		for i := range v {
			variants = append(variants, slices.Delete(slices.Clone(v), i, i+1))
			for _, simpler := range simplerValues(v[i]) {
				variants = append(variants, slices.Replace(slices.Clone(v), i, i+1, simpler))
			}
		}
	}
	return variants
}
