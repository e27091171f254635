package xds

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"
)

// wildcard is the name with which a client requests all resources of a type.
const wildcard = "*"

// warming is the longest time for which listeners and routes wait until the client can use changed clusters.
const warming = 3 * time.Second

// request is a message of a client in either variant of the protocol.
type request struct {
	typ Type
	// subscribe contains additional names and unsubscribe obsolete ones. In the state of the world, subscribe contains
	// all names.
	subscribe, unsubscribe []string
	// versions contains the resources that the client has from an earlier stream. Only for delta.
	versions map[string]string
	// nonce is that of the response to which this is an answer, or "".
	nonce string
	// refused is the reason why the client refused that response, or "".
	refused string
}

// response is a message to a client. In the state of the world, resources contains all.
type response struct {
	typ       Type
	nonce     string
	resources []*Resource
	removed   []string
}

// version returns a version for the state of the world, which has one for all resources of a type.
func (r *response) version() string {
	h := sha256.New()
	for _, x := range r.resources {
		_, _ = fmt.Fprintln(h, x.Name, x.Version) // never fails
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// dialog is the state of the conversation with one client. It decides what is sent next, but sends nothing itself.
type dialog struct {
	// delta selects the variant of the protocol.
	delta         bool
	subscriptions map[Type]*subscription
	// nonce is the number of responses.
	nonce uint32
	// changing is the nonce of the last response with changed clusters, until the client answers it, and until the time until.
	changing string
	until    time.Time
}

// subscription contains the resources of a type that a client requests and has.
type subscription struct {
	// all is true if the client requests all resources.
	all   bool
	names map[string]bool
	// sent contains the version of each resource that the client has received, even if it has refused it, or missing.
	sent map[string]string
	// open contains the names of all resources of which the client may lack the current version, compared with seen.
	open map[string]bool
	seen Resources
	// nonce is that of the last response, or "", and last contains the names in it.
	nonce string
	last  []string
}

// missing is the version of a resource that does not exist, if the client knows that.
const missing = ""

func newDialog(delta bool) *dialog {
	return &dialog{delta: delta, subscriptions: map[Type]*subscription{}}
}

// receive processes a request. It returns the names of the resources that the client has refused.
func (d *dialog) receive(r *request) (refused []string) {
	switch r.typ {
	case Clusters, Endpoints, Listeners, Routes:
	default:
		return nil // no such resources exist; Envoy expects no answer
	}
	s := d.subscriptions[r.typ]
	first := s == nil
	if first {
		s = &subscription{names: map[string]bool{}, sent: map[string]string{}, open: map[string]bool{}}
		d.subscriptions[r.typ] = s
		maps.Copy(s.sent, r.versions)
		// Old versions of Envoy list what they have after a reconnection, and still want all resources.
		s.all = r.typ.child() != "" && (len(r.subscribe) == 0 || len(r.versions) > 0)
		s.reopen()
	} else if !d.delta && r.nonce != "" && r.nonce != s.nonce {
		return nil // the client has not seen the last response yet, and will answer it
	}
	if r.nonce != "" && r.nonce == d.changing {
		d.changing = ""
	}
	if r.refused != "" && r.nonce == s.nonce {
		refused = s.last
	}
	if d.delta {
		s.change(r.subscribe, r.unsubscribe, r.versions)
	} else {
		s.replace(r.subscribe)
	}
	return refused
}

// change adds and removes names. A client that requests a name again has forgotten the resource, unless it lists it.
func (s *subscription) change(subscribe, unsubscribe []string, has map[string]string) {
	for _, name := range subscribe {
		if name == wildcard {
			s.all = true
			s.reopen()
			continue
		}
		s.names[name], s.open[name] = true, true
		if _, ok := has[name]; !ok {
			delete(s.sent, name)
		}
	}
	for _, name := range unsubscribe {
		if name == wildcard {
			s.all = false
		}
		delete(s.names, name)
		if !s.all {
			delete(s.sent, name)
		}
	}
}

// replace sets the requested names. A client that has never sent one requests all resources.
func (s *subscription) replace(names []string) {
	wanted := map[string]bool{}
	for _, name := range names {
		if wanted[name] = true; !s.names[name] {
			delete(s.sent, name)
		}
	}
	s.all = wanted[wildcard] || s.all && len(names) == 0
	if !maps.Equal(wanted, s.names) {
		s.reopen()
		maps.Copy(s.open, wanted)
		delete(s.open, wildcard)
	}
	s.names = wanted
	if !s.all {
		maps.DeleteFunc(s.sent, func(name, _ string) bool { return !wanted[name] })
	}
}

// reopen causes all resources to be compared with those that the client has.
func (s *subscription) reopen() {
	s.seen = nil
	for name := range s.sent {
		s.open[name] = true
	}
}

// compare opens the resources of a type that differ from those at the last call.
func (s *subscription) compare(t Type, all Resources) {
	seen := s.seen
	if is(all, seen) {
		return
	}
	s.seen = all
	if is(all[t], seen[t]) {
		for _, replaced := range []map[string]*Resource{all[t.replaced()], seen[t.replaced()]} {
			for name := range replaced {
				if all.Find(t, name) != seen.Find(t, name) {
					s.open[name] = true
				}
			}
		}
		return
	}
	now, before := all.all(t), seen.all(t)
	for name, r := range now {
		if before[name] != r {
			s.open[name] = true
		}
	}
	for name := range before {
		if now[name] == nil {
			s.open[name] = true
		}
	}
}

// is reports whether two maps are the same one.
func is[M ~map[K]V, K comparable, V any](a, b M) bool {
	return reflect.ValueOf(a).Pointer() == reflect.ValueOf(b).Pointer()
}

// changes returns the resources that the client does not have yet, and the names of those that do not exist any more or
// have never existed.
func (s *subscription) changes(t Type, all Resources) (changed []*Resource, removed []string) {
	s.compare(t, all)
	if len(s.open) == 0 {
		return nil, nil
	}
	for _, name := range slices.Sorted(maps.Keys(s.open)) {
		r := all.Find(t, name)
		sent, known := s.sent[name]
		switch requested := known || s.names[name] || s.all && r != nil; {
		case requested && r != nil && (!known || sent != r.Version):
			changed = append(changed, r)
		case requested && r == nil && (!known || sent != missing):
			removed = append(removed, name)
		default:
			delete(s.open, name)
		}
	}
	return changed, removed
}

// next returns the next message to the client, or nil if it has everything. If wait is not 0, there is another message after
// that time, even if neither the client nor the resources change.
//
// New resources are sent before those that refer to them, and removed ones after them: clusters, endpoints, listeners,
// routes, and then what is no longer needed. Listeners and routes that change wait a moment for changed clusters, so that
// requests do not reach a cluster that has no endpoints yet.
func (d *dialog) next(all Resources, now time.Time) (r *response, wait time.Duration) {
	for _, t := range []Type{Clusters, Endpoints, Listeners, Routes} {
		s := d.subscriptions[t]
		if s == nil {
			continue
		}
		if (t == Listeners || t == Routes) && s.nonce != "" && d.changing != "" {
			if changed, _ := s.changes(t, all); len(changed) > 0 {
				if wait = d.until.Sub(now); wait > 0 {
					return nil, wait
				}
				d.changing = ""
			}
		}
		if r := d.respond(t, s, all, false); r != nil {
			if t == Clusters && len(r.resources) > 0 {
				d.changing, d.until = r.nonce, now.Add(warming)
			}
			return r, 0
		}
	}
	for _, t := range []Type{Listeners, Routes, Clusters, Endpoints} {
		if s := d.subscriptions[t]; s != nil {
			if r := d.respond(t, s, all, true); r != nil {
				return r, 0
			}
		}
	}
	return nil, 0
}

// respond returns a response with changed resources, or with removed ones. It returns nil if there are none, unless the
// client waits for its first list.
func (d *dialog) respond(t Type, s *subscription, all Resources, removals bool) *response {
	r := &response{typ: t}
	changed, removed := s.changes(t, all)
	needed := s.nonce == "" && s.all
	switch {
	case !d.delta:
		// Clusters and listeners that are missing in a list cease to exist. Other resources cannot be removed.
		needed = needed || len(changed) > 0 || t.child() != "" && slices.ContainsFunc(removed, func(name string) bool { return s.sent[name] != missing })
		r.resources = s.complete(all.all(t))
		s.remove(removed)
	case removals:
		needed, r.removed = len(removed) > 0, removed
		s.remove(removed)
	default:
		needed, r.resources = needed || len(changed) > 0, changed
	}
	if !needed {
		return nil
	}
	d.nonce++
	r.nonce = fmt.Sprintf("%08x", d.nonce)
	s.nonce, s.last = r.nonce, slices.Clone(r.removed)
	for _, x := range r.resources {
		s.sent[x.Name] = x.Version
		s.last = append(s.last, x.Name)
	}
	for _, x := range changed {
		d.forget(t.child(), x.Children)
	}
	return r
}

// remove records that the client knows that resources do not exist.
func (s *subscription) remove(names []string) {
	for _, name := range names {
		if delete(s.sent, name); s.names[name] {
			s.sent[name] = missing
		}
	}
}

// complete returns all existing resources that the client requests.
func (s *subscription) complete(all map[string]*Resource) []*Resource {
	var list []*Resource
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if s.all || s.names[name] {
			list = append(list, all[name])
		}
	}
	return list
}

// forget causes resources to be sent again that the client still requests.
func (d *dialog) forget(t Type, names []string) {
	if s := d.subscriptions[t]; s != nil {
		for _, name := range names {
			delete(s.sent, name)
			s.open[name] = true
		}
	}
}

// names returns the names that the client requests, sorted by type.
func (d *dialog) names() map[Type][]string {
	all := map[Type][]string{}
	for t, s := range d.subscriptions {
		all[t] = slices.Sorted(maps.Keys(s.names))
	}
	return all
}
