package schedule

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// The invariants of a Recovery.
const (
	promiseRestored    = "a restore returns the data of the snapshot"
	promiseIndexOrder  = "no response index decreases"
	promiseIndexJump   = "after a restore, every index exceeds all earlier ones"
	promiseWatchers    = "watchers and agent caches have the current data"
	promiseWoken       = "the next write wakes every watcher"
	promiseDNS         = "DNS has the current instances"
	promiseReplica     = "replicas equal the primary"
	promiseMirror      = "a mirror equals its source"
	promiseImported    = "imported services equal the exported ones"
	promiseRegistered  = "agents keep their services"
	promiseCatalog     = "the catalog has the services of the agents"
	promiseMembers     = "the healthy nodes of the catalog are the running agents"
	promiseLocalTokens = "local tokens keep their policies"
	promiseKept        = "a replica loses no data to an empty primary"
)

const (
	// quietBound is the time without writes after which every copy equals its source or reports why not.
	quietBound = 10 * time.Second
	// resumeBound is the further time after which a copy that reported a problem equals its source.
	resumeBound = time.Minute
	// wakeBound is the time in which a write reaches all copies and watchers.
	wakeBound = 2 * time.Second
)

// difference is a copy that differs from its source.
type difference struct {
	promise   string
	what      string
	got, want string
	reported  string // the problem that the copy reports, if any
}

// differences collects the results of comparisons.
type differences []difference

func (d *differences) compare(promise, what, got, want, reported string) {
	if got != want {
		*d = append(*d, difference{promise, what, got, want, reported})
	}
}

func (d differences) hasUnreported() bool {
	return slices.ContainsFunc(d, func(d difference) bool { return d.reported == "" })
}

// checkRecovered checks the invariants after an operation, repairs what needs an operator, and checks that the next
// writes reach all copies.
func (f *federation) checkRecovered() {
	found := f.compareAfter(quietBound)
	if found.hasUnreported() {
		f.report(slices.DeleteFunc(found, func(d difference) bool { return d.reported != "" }))
	}
	if f.record.violated() {
		return
	}
	if f.unrelated {
		f.repair()
		found = f.compareAfter(quietBound)
	}
	for deadline := time.Now().Add(resumeBound); time.Now().Before(deadline) && f.isResuming(found); {
		found = f.compareAfter(quietBound)
	}
	if f.report(found); f.record.violated() {
		return
	}
	f.record.logf("write everything")
	f.writeAll()
	found = f.compareAfter(wakeBound)
	for i := range found {
		if found[i].promise == promiseWatchers {
			found[i].promise = promiseWoken
		}
	}
	f.report(found)
}

// isResuming reports whether a copy still reports a problem, and none differs silently.
func (f *federation) isResuming(found differences) bool {
	problem := cmp.Or(f.replicationProblem(), f.mirrorProblem(), f.peeringProblem(f.peer), f.peeringProblem(f.peerOf(f.peer)))
	if problem != "" {
		f.record.logf("reported: %s", problem)
	}
	return !found.hasUnreported() && (problem != "" || len(found) > 0)
}

func (f *federation) report(found differences) {
	for _, d := range found {
		same := 0
		for same < min(len(d.got), len(d.want)) && d.got[same] == d.want[same] {
			same++
		}
		from := max(0, same-100) // long responses are cut to their first difference
		f.violatef(d.promise, "%s: got %.400q, want %.400q; reported problem: %q", d.what, d.got[from:], d.want[from:], d.reported)
	}
}

// compareAfter waits for bound, and returns the copies that differ from their sources. It compares twice, because a
// comparison takes several requests, between which a copy that has just resumed can change.
func (f *federation) compareAfter(bound time.Duration) differences {
	time.Sleep(bound - poll)
	first := f.compareAll()
	if len(first) == 0 {
		return nil
	}
	time.Sleep(poll)
	return slices.DeleteFunc(f.compareAll(), func(d difference) bool {
		return !slices.ContainsFunc(first, func(earlier difference) bool { return earlier.what == d.what })
	})
}

func (f *federation) compareAll() (d differences) {
	f.compareReplicas(&d)
	f.compareLocalTokens(&d)
	for _, dc := range f.datacenters() {
		f.compareWatchers(&d, dc)
		f.compareCatalog(&d, dc)
		f.compareDNS(&d, dc, "web.service.consul.", webInstances.path)
		if peer := f.peerOf(dc); peer != nil {
			problem := f.peeringProblem(dc)
			d.compare(promiseImported, dc.name, f.read(dc.server(), imported), f.read(peer.server(), webInstances), problem)
			f.compareDNS(&d, dc, "web.service."+peeringName+".peer.consul.", imported.path)
		}
	}
	return d
}

// replicated returns the data of a datacenter that the secondary replicates, by type.
func (f *federation) replicated(dc *datacenter) map[string]string {
	ca := f.roots(dc)
	var tokens []any
	f.get(dc.server(), aclTokens.path, &tokens)
	return map[string]string{
		"active CA root": ca.ActiveRootID + " " + ca.TrustDomain,
		"policies":       f.read(dc.server(), aclPolicies),
		"global tokens": aclTokens.format(slices.DeleteFunc(tokens, func(token any) bool {
			fields, _ := token.(map[string]any)
			return fields["Local"] == true
		})),
		"config entries": f.read(dc.server(), query{"/v1/config/service-defaults", []string{"Name", "Meta"}}),
		"intentions":     f.read(dc.server(), query{"/v1/connect/intentions", []string{"SourceName", "DestinationName", "Action"}}),
	}
}

type rootList struct {
	ActiveRootID, TrustDomain string
	Roots                     []object
}

func (f *federation) roots(dc *datacenter) (list rootList) {
	f.get(dc.server(), "/v1/connect/ca/roots", &list)
	return list
}

// keyValues returns the KV keys below a prefix, without the prefix.
func (f *federation) keyValues(dc *datacenter, prefix string) string {
	rows := f.read(dc.server(), query{"/v1/kv/" + prefix + "?recurse", []string{"Key", "Value"}})
	return strings.ReplaceAll(rows, prefix, "")
}

func (f *federation) compareReplicas(d *differences) {
	problem := f.replicationProblem()
	got, want := f.replicated(f.secondary), f.replicated(f.primary)
	for _, what := range slices.Sorted(maps.Keys(want)) {
		d.compare(promiseReplica, what, got[what], want[what], problem)
	}
	// The secondary may have more roots: it keeps a replaced one until the certificates below it have expired.
	known := f.roots(f.secondary).Roots
	for _, root := range f.roots(f.primary).Roots {
		d.compare(promiseReplica, "has CA root "+root.ID, fmt.Sprint(containsID(known, root.ID)), "true", problem)
	}
	problem = f.mirrorProblem()
	d.compare(promiseMirror, "mirror/", f.keyValues(f.secondary, "mirror/"), f.keyValues(f.primary, "app/"), problem)
}

// replicas returns all data of the secondary that depends on the primary.
func (f *federation) replicas() map[string]string {
	data := f.replicated(f.secondary)
	data["all tokens"] = f.read(f.secondary.server(), aclTokens)
	data["all CA roots"] = fmt.Sprint(f.roots(f.secondary).Roots)
	data["mirror"] = f.keyValues(f.secondary, "mirror/")
	return data
}

// checkReplicasKept checks that the secondary has the data that it had before the primary was rebuilt.
func (f *federation) checkReplicasKept(before map[string]string) {
	var d differences
	after := f.replicas()
	for _, what := range slices.Sorted(maps.Keys(before)) {
		d.compare(promiseKept, what, after[what], before[what], "")
	}
	f.report(d)
}

// compareLocalTokens checks that each token of the secondary has its policy whenever that policy exists.
func (f *federation) compareLocalTokens(d *differences) {
	policies := f.list(f.secondary.server(), aclPolicies.path)
	var tokens []struct {
		object
		Local bool
	}
	f.get(f.secondary.server(), aclTokens.path, &tokens)
	for _, token := range tokens {
		if id, ok := strings.CutPrefix(token.Description, linkPrefix); ok && token.Local {
			d.compare(promiseLocalTokens, "token "+token.AccessorID+" has policy "+id,
				fmt.Sprint(containsID(token.Policies, id)), fmt.Sprint(containsID(policies, id)), "")
		}
	}
}

func (f *federation) compareWatchers(d *differences, dc *datacenter) {
	current := map[string]string{} // by query, to read each once
	for _, w := range f.watchers {
		if w.source != dc {
			continue
		}
		key := fmt.Sprint(w.want)
		if _, ok := current[key]; !ok {
			current[key] = f.read(dc.server(), w.want)
		}
		result, index, err := w.state()
		what := w.name + ": " + w.path
		if err != nil && result != current[key] {
			result = fmt.Sprintf("(last error: %v) %s", err, result)
		}
		d.compare(promiseWatchers, what, result, current[key], "")
		if index <= dc.floor && (result != "" || !w.isStream()) {
			d.compare(promiseIndexJump, what+": index", fmt.Sprint(index), fmt.Sprint("more than ", dc.floor), "")
		}
	}
}

func (f *federation) compareDNS(d *differences, dc *datacenter, name, path string) {
	want := f.read(dc.server(), query{path, []string{"Node.Address"}})
	for _, s := range []*Server{dc.server(), dc.client} {
		d.compare(promiseDNS, s.Name+": "+name, f.resolve(s, name), want, "")
	}
}

// compareCatalog compares the catalog with the running agents, and with the services of the client agent.
func (f *federation) compareCatalog(d *differences, dc *datacenter) {
	type services map[string]struct{ Port int }
	var local services
	f.get(dc.client, "/v1/agent/services", &local)
	d.compare(promiseRegistered, dc.client.Name+": agent services",
		sortedList(slices.Collect(maps.Keys(local))), sortedList(slices.Collect(maps.Keys(dc.services))), "")
	var node struct{ Services services }
	f.get(dc.server(), "/v1/catalog/node/"+dc.client.Name, &node)
	d.compare(promiseCatalog, dc.client.Name+": catalog services", fmt.Sprint(node.Services), fmt.Sprint(local), "")

	var checks []struct{ Node, CheckID string }
	f.get(dc.server(), "/v1/health/state/passing", &checks)
	var healthy []string
	for _, c := range checks {
		if c.CheckID == "serfHealth" {
			healthy = append(healthy, c.Node)
		}
	}
	d.compare(promiseMembers, dc.name+": nodes", sortedList(healthy), sortedList(names(dc.agents())), "")
}

// replicationProblem returns the error that the secondary reports for replication, or "".
func (f *federation) replicationProblem() string {
	var status struct {
		LastSuccess, LastError time.Time
		LastErrorMessage       string
	}
	f.get(f.secondary.server(), "/v1/acl/replication", &status)
	if !status.LastError.After(status.LastSuccess) {
		return ""
	}
	return status.LastErrorMessage
}

// mirrorProblem returns the error or the lag that the mirror reports, or "".
func (f *federation) mirrorProblem() string {
	var mirrors []struct {
		Lag   float64
		Error string
	}
	f.get(f.secondary.server(), "/v1/ctl/kv-mirrors", &mirrors)
	for _, m := range mirrors {
		if m.Error != "" || m.Lag > 0 {
			return fmt.Sprintf("mirror lag %.0f s: %s", m.Lag, m.Error)
		}
	}
	return ""
}

// peeringProblem returns the state of a datacenter's peering unless it is active.
func (f *federation) peeringProblem(dc *datacenter) string {
	peering := struct{ State string }{"missing"}
	if f.get(dc.server(), "/v1/peering/"+peeringName, &peering); peering.State == "ACTIVE" {
		return ""
	}
	return "the peering of " + dc.name + " is " + peering.State
}
