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

// warmingTimeout is how long listeners and routes wait at most for the client to warm changed clusters.
const warmingTimeout = 3 * time.Second

// request is a client message in either protocol variant.
type request struct {
	typ Type
	// subscribe lists added names and unsubscribe removed ones. In state-of-the-world mode, subscribe lists all names.
	subscribe, unsubscribe []string
	// versions lists the resources that the client has from a previous stream. Delta only.
	versions map[string]string
	// nonce identifies the response being ACKed or NACKed, or is "".
	nonce string
	// nackReason is why the client rejected that response, or "".
	nackReason string
}

// response is a message to a client. In state-of-the-world mode, resources is the full set.
type response struct {
	typ       Type
	nonce     string
	resources []*Resource
	removed   []string
}

// versionHash returns the state-of-the-world version, which covers all resources of a type.
func (r *response) versionHash() string {
	h := sha256.New()
	for _, x := range r.resources {
		_, _ = fmt.Fprintln(h, x.Name, x.Version) // never fails
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// streamState is the protocol state of one client's stream. It decides what to send next, but does no I/O.
type streamState struct {
	// delta selects the variant of the protocol.
	delta         bool
	subscriptions map[Type]*subscription
	// nonce is the number of responses.
	nonce uint32
	// warmingNonce is the nonce of the last response with changed clusters, until the client replies to it or
	// warmingDeadline passes.
	warmingNonce    string
	warmingDeadline time.Time
}

// subscription tracks the resources of one type that a client has requested and received.
type subscription struct {
	// all is true if the client requests all resources.
	all   bool
	names map[string]bool
	// sent holds the version of each resource sent to the client, even if it was rejected, or missingVersion.
	sent map[string]string
	// dirty holds the names of all resources whose current version the client may lack, as of seen.
	dirty map[string]bool
	seen  Resources
	// nonce is the last response's nonce, or "", and lastNames lists the resources in it.
	nonce     string
	lastNames []string
}

// missingVersion marks a resource that the client knows does not exist.
const missingVersion = ""

func newStreamState(delta bool) *streamState {
	return &streamState{delta: delta, subscriptions: map[Type]*subscription{}}
}

// updateSubscriptions processes a request. It returns the names of the resources that the client has rejected.
func (d *streamState) updateSubscriptions(r *request) (nackedNames []string) {
	switch r.typ {
	case Clusters, Endpoints, Listeners, Routes:
	default:
		return nil // no such resources exist; Envoy expects no response
	}
	s := d.subscriptions[r.typ]
	first := s == nil
	if first {
		s = &subscription{names: map[string]bool{}, sent: map[string]string{}, dirty: map[string]bool{}}
		d.subscriptions[r.typ] = s
		maps.Copy(s.sent, r.versions)
		// Old versions of Envoy list what they have after a reconnection, and still want all resources.
		s.all = r.typ.dependentType() != "" && (len(r.subscribe) == 0 || len(r.versions) > 0)
		s.markAllDirty()
	} else if !d.delta && r.nonce != "" && r.nonce != s.nonce {
		return nil // stale nonce: the client will reply to the last response later
	}
	if r.nonce != "" && r.nonce == d.warmingNonce {
		d.warmingNonce = ""
	}
	if r.nackReason != "" && r.nonce == s.nonce {
		nackedNames = s.lastNames
	}
	if d.delta {
		s.applyDelta(r.subscribe, r.unsubscribe, r.versions)
	} else {
		s.setSubscribedNames(r.subscribe)
	}
	return nackedNames
}

// applyDelta adds and removes names. A client that resubscribes to a name has forgotten the resource, unless it is in
// initialVersions.
func (s *subscription) applyDelta(subscribe, unsubscribe []string, initialVersions map[string]string) {
	for _, name := range subscribe {
		if name == wildcard {
			s.all = true
			s.markAllDirty()
			continue
		}
		s.names[name], s.dirty[name] = true, true
		if _, ok := initialVersions[name]; !ok {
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

// setSubscribedNames sets the subscribed names. A client that has never sent one subscribes to all resources.
func (s *subscription) setSubscribedNames(names []string) {
	wanted := map[string]bool{}
	for _, name := range names {
		if wanted[name] = true; !s.names[name] {
			delete(s.sent, name)
		}
	}
	s.all = wanted[wildcard] || s.all && len(names) == 0
	if !maps.Equal(wanted, s.names) {
		s.markAllDirty()
		maps.Copy(s.dirty, wanted)
		delete(s.dirty, wildcard)
	}
	s.names = wanted
	if !s.all {
		maps.DeleteFunc(s.sent, func(name, _ string) bool { return !wanted[name] })
	}
}

// markAllDirty forces all resources to be compared with those that the client has.
func (s *subscription) markAllDirty() {
	s.seen = nil
	for name := range s.sent {
		s.dirty[name] = true
	}
}

// markChangedDirty marks the resources of a type that have changed since the last call.
func (s *subscription) markChangedDirty(t Type, all Resources) {
	seen := s.seen
	if isSameMap(all, seen) {
		return
	}
	s.seen = all
	if isSameMap(all[t], seen[t]) {
		for _, replaced := range []map[string]*Resource{all[t.overlayKey()], seen[t.overlayKey()]} {
			for name := range replaced {
				if all.Find(t, name) != seen.Find(t, name) {
					s.dirty[name] = true
				}
			}
		}
		return
	}
	now, before := all.allOfType(t), seen.allOfType(t)
	for name, r := range now {
		if before[name] != r {
			s.dirty[name] = true
		}
	}
	for name := range before {
		if now[name] == nil {
			s.dirty[name] = true
		}
	}
}

// isSameMap reports whether a and b are the same map, not just equal.
func isSameMap[M ~map[K]V, K comparable, V any](a, b M) bool {
	return reflect.ValueOf(a).Pointer() == reflect.ValueOf(b).Pointer()
}

// pendingChanges returns the resources that the client does not have yet, and the names of those that no longer exist
// or never did.
func (s *subscription) pendingChanges(t Type, all Resources) (changed []*Resource, removed []string) {
	s.markChangedDirty(t, all)
	if len(s.dirty) == 0 {
		return nil, nil
	}
	for _, name := range slices.Sorted(maps.Keys(s.dirty)) {
		r := all.Find(t, name)
		sent, known := s.sent[name]
		switch requested := known || s.names[name] || s.all && r != nil; {
		case requested && r != nil && (!known || sent != r.Version):
			changed = append(changed, r)
		case requested && r == nil && (!known || sent != missingVersion):
			removed = append(removed, name)
		default:
			delete(s.dirty, name)
		}
	}
	return changed, removed
}

// nextResponse returns the next message for the client, or nil if it is up to date. If wait is nonzero, another message
// is due after that time, even if neither the client nor the resources change.
//
// New resources are sent before those that refer to them, and removals after: clusters, endpoints, listeners, routes,
// then whatever is no longer needed. Changed listeners and routes wait briefly for changed clusters to warm, so that
// requests do not reach a cluster with no endpoints yet.
func (d *streamState) nextResponse(all Resources, now time.Time) (r *response, wait time.Duration) {
	for _, t := range []Type{Clusters, Endpoints, Listeners, Routes} {
		s := d.subscriptions[t]
		if s == nil {
			continue
		}
		if (t == Listeners || t == Routes) && s.nonce != "" && d.warmingNonce != "" {
			if changed, _ := s.pendingChanges(t, all); len(changed) > 0 {
				if wait = d.warmingDeadline.Sub(now); wait > 0 {
					return nil, wait
				}
				d.warmingNonce = ""
			}
		}
		if r := d.buildAndRecordResponse(t, s, all, false); r != nil {
			if t == Clusters && len(r.resources) > 0 {
				d.warmingNonce, d.warmingDeadline = r.nonce, now.Add(warmingTimeout)
			}
			return r, 0
		}
	}
	for _, t := range []Type{Listeners, Routes, Clusters, Endpoints} {
		if s := d.subscriptions[t]; s != nil {
			if r := d.buildAndRecordResponse(t, s, all, true); r != nil {
				return r, 0
			}
		}
	}
	return nil, 0
}

// buildAndRecordResponse returns a response with either changed or removed resources. It returns nil if there are none,
// unless the client is waiting for its first list.
func (d *streamState) buildAndRecordResponse(t Type, s *subscription, all Resources, removalsOnly bool) *response {
	r := &response{typ: t}
	changed, removed := s.pendingChanges(t, all)
	needed := s.nonce == "" && s.all
	switch {
	case !d.delta:
		// Clusters and listeners omitted from a list are deleted. Other resources cannot be removed.
		needed = needed || len(changed) > 0 || t.dependentType() != "" && slices.ContainsFunc(removed, func(name string) bool { return s.sent[name] != missingVersion })
		r.resources = s.subscribedResources(all.allOfType(t))
		s.recordRemovalsSent(removed)
	case removalsOnly:
		needed, r.removed = len(removed) > 0, removed
		s.recordRemovalsSent(removed)
	default:
		needed, r.resources = needed || len(changed) > 0, changed
	}
	if !needed {
		return nil
	}
	d.nonce++
	r.nonce = fmt.Sprintf("%08x", d.nonce)
	s.nonce, s.lastNames = r.nonce, slices.Clone(r.removed)
	for _, x := range r.resources {
		s.sent[x.Name] = x.Version
		s.lastNames = append(s.lastNames, x.Name)
	}
	for _, x := range changed {
		d.markForResend(t.dependentType(), x.Children)
	}
	return r
}

// recordRemovalsSent records that the client has been told that these resources do not exist.
func (s *subscription) recordRemovalsSent(names []string) {
	for _, name := range names {
		if delete(s.sent, name); s.names[name] {
			s.sent[name] = missingVersion
		}
	}
}

func (s *subscription) subscribedResources(all map[string]*Resource) []*Resource {
	var list []*Resource
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if s.all || s.names[name] {
			list = append(list, all[name])
		}
	}
	return list
}

// markForResend makes resources be sent again if the client still subscribes to them.
func (d *streamState) markForResend(t Type, names []string) {
	if s := d.subscriptions[t]; s != nil {
		for _, name := range names {
			delete(s.sent, name)
			s.dirty[name] = true
		}
	}
}

// subscribedNames returns the sorted names that the client subscribes to, by type.
func (d *streamState) subscribedNames() map[Type][]string {
	all := map[Type][]string{}
	for t, s := range d.subscriptions {
		all[t] = slices.Sorted(maps.Keys(s.names))
	}
	return all
}
