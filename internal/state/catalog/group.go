package catalog

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// ServiceGroup stands for the instances of a service that are alike in what catalog-wide reads need. A service usually
// has one group or a few, however many instances it has.
type ServiceGroup struct {
	sample *Service // only the fields in its GroupKey are meaningful
	// Instances is the number of instances in the group.
	Instances int
}

// Name returns the name of the service. Names that differ in case are in different groups.
func (g ServiceGroup) Name() string { return g.sample.Service }

// Kind returns the instances' [Service.Kind].
func (g ServiceGroup) Kind() string { return g.sample.Kind }

// ConnectNative returns the instances' [Service.ConnectNative].
func (g ServiceGroup) ConnectNative() bool { return g.sample.ConnectNative }

// MeshServiceName returns the instances' [Service.MeshServiceName].
func (g ServiceGroup) MeshServiceName() string { return g.sample.MeshServiceName() }

// Tags returns the instances' tags. They must not be modified.
func (g ServiceGroup) Tags() []string { return g.sample.Tags }

// UpstreamNames yields the DestinationName of each upstream that the instances declare. It also yields the values of
// fields with that name in the opaque parts of their proxy configuration.
func (g ServiceGroup) UpstreamNames() iter.Seq[string] {
	return func(yield func(string) bool) {
		for quoted, rest := cutUpstreamName(g.sample.Proxy); quoted != nil; quoted, rest = cutUpstreamName(rest) {
			name := string(quoted[1 : len(quoted)-1])
			if bytes.IndexByte(quoted, '\\') >= 0 {
				_ = json.Unmarshal(quoted, &name) // it is part of valid JSON
			}
			if !yield(name) {
				return
			}
		}
	}
}

// cutUpstreamName returns the next DestinationName in a stored proxy configuration as a JSON string, or nil, and the text
// after it. It relies on the compact form in which configurations are stored. Decoding them instead would double the time
// that a server needs to load a catalog of proxies.
func cutUpstreamName(proxy []byte) (quoted, rest []byte) {
	const field = `"DestinationName`
	for found := false; !found; {
		at := bytes.Index(proxy, []byte(`":"`))
		if at < 0 {
			return nil, nil
		}
		// Earlier versions stored the field in the case in which it was registered.
		found = at >= len(field) && bytes.EqualFold(proxy[at-len(field):at], []byte(field))
		proxy = proxy[at+len(`":`):]
	}
	for i := 1; i < len(proxy); i++ {
		switch proxy[i] {
		case '\\':
			i++
		case '"':
			return proxy[:i+1], proxy[i+1:]
		}
	}
	return nil, nil
}

// GroupKey returns a key that is equal for the instances in one [ServiceGroup]. It begins with the service's name in
// lower case.
func (s *Service) GroupKey() []byte {
	key := append(append(make([]byte, 0, 96), strings.ToLower(s.Service)...), 0)
	add := func(text string) { key = append(binary.AppendUvarint(key, uint64(len(text))), text...) }
	add(s.Service)
	add(s.Kind)
	add(s.MeshServiceName())
	add(strconv.FormatBool(s.ConnectNative))
	key = binary.AppendUvarint(key, uint64(len(s.Tags)))
	for _, tag := range s.Tags {
		add(tag)
	}
	for quoted, rest := cutUpstreamName(s.Proxy); quoted != nil; quoted, rest = cutUpstreamName(rest) {
		key = append(key, quoted...)
	}
	return key
}

// ServiceGroups returns the groups of all instances, and the index of the table of instances. Its cost depends on the
// number of groups, not of instances. It adds to ws a channel that is closed when a group is added or removed, but not
// when only the index or a number of instances changes.
func ServiceGroups(ws store.WatchSet, tx *store.Txn) ([]ServiceGroup, query.Result, error) {
	it, err := tx.Get(TableServices, byGroup)
	if err != nil {
		return nil, query.Result{}, fmt.Errorf("list groups of %s: %w", TableServices, err)
	}
	ws.Add(it.WatchCh())
	n, err := tx.IndexLen(TableServices, byGroup)
	if err != nil {
		return nil, query.Result{}, err
	}
	groups := make([]ServiceGroup, 0, n)
	for row := it.Next(); row != nil; row = it.Next() {
		g := row.(*store.Group)
		groups = append(groups, ServiceGroup{sample: g.Row.(*Service), Instances: g.Count})
	}
	return groups, query.Result{Index: store.MaxIndex(tx, TableServices), Found: true}, nil
}

// groupsOfService returns the groups of the service whose name in lower case is name.
func groupsOfService(tx *store.Txn, name string) ([]ServiceGroup, error) {
	it, err := tx.Get(TableServices, byGroup, name+"\x00")
	if err != nil {
		return nil, fmt.Errorf("list groups of %s: %w", name, err)
	}
	var groups []ServiceGroup
	for row := it.Next(); row != nil; row = it.Next() {
		g := row.(*store.Group)
		if s := g.Row.(*Service); strings.ToLower(s.Service) == name { // very long names share their prefix
			groups = append(groups, ServiceGroup{sample: s, Instances: g.Count})
		}
	}
	return groups, nil
}

// ServiceNames returns the distinct results of nameOf for all groups, sorted and without "". It watches like
// [ServiceGroups].
func ServiceNames(ws store.WatchSet, tx *store.Txn, nameOf func(ServiceGroup) string) ([]string, query.Result, error) {
	groups, res, err := ServiceGroups(ws, tx)
	var names []string
	for _, g := range groups {
		if name := nameOf(g); name != "" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), res, err
}

// Group returns a group that contains only the instance.
func (s *Service) Group() ServiceGroup { return ServiceGroup{sample: s, Instances: 1} }
