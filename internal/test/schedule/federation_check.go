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
	invariantRestored    = "a restore returns the data of the snapshot"
	invariantIndexOrder  = "no response index decreases"
	invariantIndexJump   = "after a restore, every index exceeds all earlier ones"
	invariantWatchers    = "watchers and agent caches have the current data"
	invariantWoken       = "the next write wakes every watcher"
	invariantDNS         = "DNS has the current instances"
	invariantReplica     = "replicas equal the primary"
	invariantMirror      = "a mirror equals its source"
	invariantImported    = "imported services equal the exported ones"
	invariantRegistered  = "agents keep their services"
	invariantCatalog     = "the catalog has the services of the agents"
	invariantMembers     = "the healthy nodes of the catalog are the running agents"
	invariantLocalTokens = "local tokens keep their policies"
	invariantReplicaKept = "a replica loses no data to an empty primary"
)

const (
	// quietBound is the time without writes after which every replica equals its source or reports why not.
	quietBound = 10 * time.Second
	// resumeBound is the additional time after which a replica that reported a problem equals its source.
	resumeBound = time.Minute
	// wakeBound is the time within which a write reaches all replicas and watchers.
	wakeBound = 2 * time.Second
)

// difference is a replica that differs from its source.
type difference struct {
	invariant string
	what      string
	got, want string
	reported  string // the problem that the replica reports, if any
}

// differences collects the results of comparisons.
type differences []difference

func (d *differences) addIfDifferent(invariant, what, got, want, reported string) {
	if got != want {
		*d = append(*d, difference{invariant, what, got, want, reported})
	}
}

func (d differences) hasUnreported() bool {
	return slices.ContainsFunc(d, func(d difference) bool { return d.reported == "" })
}

// checkRecovered checks the invariants after an operation, repairs what needs an operator, and checks that the next
// writes reach all replicas.
func (f *federation) checkRecovered() {
	found := f.compareAfter(quietBound)
	if found.hasUnreported() {
		f.reportDifferences(slices.DeleteFunc(found, func(d difference) bool { return d.reported != "" }))
	}
	if f.record.hasViolations() {
		return
	}
	if f.unrelated {
		f.reconnectDatacenters()
		found = f.compareAfter(quietBound)
	}
	for deadline := time.Now().Add(resumeBound); time.Now().Before(deadline) && f.isResuming(found); {
		found = f.compareAfter(quietBound)
	}
	if f.reportDifferences(found); f.record.hasViolations() {
		return
	}
	f.record.logf("write everything")
	f.makeAllChanges()
	found = f.compareAfter(wakeBound)
	for i := range found {
		if found[i].invariant == invariantWatchers {
			found[i].invariant = invariantWoken
		}
	}
	f.reportDifferences(found)
}

// isResuming reports whether a replica still reports a problem, and none differs silently.
func (f *federation) isResuming(found differences) bool {
	problem := cmp.Or(f.replicationProblem(), f.mirrorProblem(), f.peeringProblem(f.peer), f.peeringProblem(f.peerOf(f.peer)))
	if problem != "" {
		f.record.logf("reported: %s", problem)
	}
	return !found.hasUnreported() && (problem != "" || len(found) > 0)
}

func (f *federation) reportDifferences(found differences) {
	for _, d := range found {
		same := 0
		for same < min(len(d.got), len(d.want)) && d.got[same] == d.want[same] {
			same++
		}
		from := max(0, same-100) // long responses are cut to their first difference
		f.addViolationf(d.invariant, "%s: got %.400q, want %.400q; reported problem: %q", d.what, d.got[from:], d.want[from:], d.reported)
	}
}

// compareAfter waits for bound, and returns the replicas that differ from their sources. It compares twice, because a
// comparison takes several requests, between which a replica that has just resumed can change.
func (f *federation) compareAfter(bound time.Duration) differences {
	time.Sleep(bound - pollInterval)
	first := f.compareAll()
	if len(first) == 0 {
		return nil
	}
	time.Sleep(pollInterval)
	return slices.DeleteFunc(f.compareAll(), func(d difference) bool {
		return !slices.ContainsFunc(first, func(earlier difference) bool { return earlier.what == d.what })
	})
}

func (f *federation) compareAll() (d differences) {
	f.compareReplicas(&d)
	f.compareLocalTokens(&d)
	for _, dc := range f.allDatacenters() {
		f.compareWatchers(&d, dc)
		f.compareCatalog(&d, dc)
		f.compareDNS(&d, dc, "web.service.consul.", webInstances.path)
		if peer := f.peerOf(dc); peer != nil {
			problem := f.peeringProblem(dc)
			d.addIfDifferent(invariantImported, dc.name, f.readQuery(dc.firstServer(), imported), f.readQuery(peer.firstServer(), webInstances), problem)
			f.compareDNS(&d, dc, "web.service."+peeringName+".peer.consul.", imported.path)
		}
	}
	return d
}

// readReplicatedData returns the data of a datacenter that the secondary replicates, by type.
func (f *federation) readReplicatedData(dc *datacenter) map[string]string {
	ca := f.readCARoots(dc)
	var tokens []any
	f.getJSON(dc.firstServer(), aclTokens.path, &tokens)
	return map[string]string{
		"active CA root": ca.ActiveRootID + " " + ca.TrustDomain,
		"policies":       f.readQuery(dc.firstServer(), aclPolicies),
		"global tokens": aclTokens.formatRows(slices.DeleteFunc(tokens, func(token any) bool {
			fields, _ := token.(map[string]any)
			return fields["Local"] == true
		})),
		"config entries": f.readQuery(dc.firstServer(), query{"/v1/config/service-defaults", []string{"Name", "Meta"}}),
		"intentions":     f.readQuery(dc.firstServer(), query{"/v1/connect/intentions", []string{"SourceName", "DestinationName", "Action"}}),
	}
}

type rootList struct {
	ActiveRootID, TrustDomain string
	Roots                     []object
}

func (f *federation) readCARoots(dc *datacenter) (list rootList) {
	f.getJSON(dc.firstServer(), "/v1/connect/ca/roots", &list)
	return list
}

// readKeyValues returns the KV keys below a prefix, without the prefix.
func (f *federation) readKeyValues(dc *datacenter, prefix string) string {
	rows := f.readQuery(dc.firstServer(), query{"/v1/kv/" + prefix + "?recurse", []string{"Key", "Value"}})
	return strings.ReplaceAll(rows, prefix, "")
}

func (f *federation) compareReplicas(d *differences) {
	problem := f.replicationProblem()
	got, want := f.readReplicatedData(f.secondary), f.readReplicatedData(f.primary)
	for _, what := range slices.Sorted(maps.Keys(want)) {
		d.addIfDifferent(invariantReplica, what, got[what], want[what], problem)
	}
	// The secondary may have more roots: it keeps a replaced one until the certificates below it have expired.
	known := f.readCARoots(f.secondary).Roots
	for _, root := range f.readCARoots(f.primary).Roots {
		d.addIfDifferent(invariantReplica, "has CA root "+root.ID, fmt.Sprint(containsID(known, root.ID)), "true", problem)
	}
	problem = f.mirrorProblem()
	d.addIfDifferent(invariantMirror, "mirror/", f.readKeyValues(f.secondary, "mirror/"), f.readKeyValues(f.primary, "app/"), problem)
}

// readSecondaryReplicas returns all data of the secondary that depends on the primary.
func (f *federation) readSecondaryReplicas() map[string]string {
	data := f.readReplicatedData(f.secondary)
	data["all tokens"] = f.readQuery(f.secondary.firstServer(), aclTokens)
	data["all CA roots"] = fmt.Sprint(f.readCARoots(f.secondary).Roots)
	data["mirror"] = f.readKeyValues(f.secondary, "mirror/")
	return data
}

// checkReplicasKept checks that the secondary has the data that it had before the primary was rebuilt.
func (f *federation) checkReplicasKept(before map[string]string) {
	var d differences
	after := f.readSecondaryReplicas()
	for _, what := range slices.Sorted(maps.Keys(before)) {
		d.addIfDifferent(invariantReplicaKept, what, after[what], before[what], "")
	}
	f.reportDifferences(d)
}

// compareLocalTokens checks that each token of the secondary has its policy whenever that policy exists.
func (f *federation) compareLocalTokens(d *differences) {
	policies := f.listObjects(f.secondary.firstServer(), aclPolicies.path)
	var tokens []struct {
		object
		Local bool
	}
	f.getJSON(f.secondary.firstServer(), aclTokens.path, &tokens)
	for _, token := range tokens {
		if id, ok := strings.CutPrefix(token.Description, linkPrefix); ok && token.Local {
			d.addIfDifferent(invariantLocalTokens, "token "+token.AccessorID+" has policy "+id,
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
			current[key] = f.readQuery(dc.firstServer(), w.want)
		}
		result, index, err := w.lastResult()
		what := w.name + ": " + w.path
		if err != nil && result != current[key] {
			result = fmt.Sprintf("(last error: %v) %s", err, result)
		}
		d.addIfDifferent(invariantWatchers, what, result, current[key], "")
		if index <= dc.floor && (result != "" || !w.isStream()) {
			d.addIfDifferent(invariantIndexJump, what+": index", fmt.Sprint(index), fmt.Sprint("more than ", dc.floor), "")
		}
	}
}

func (f *federation) compareDNS(d *differences, dc *datacenter, name, path string) {
	want := f.readQuery(dc.firstServer(), query{path, []string{"Node.Address"}})
	for _, s := range []*Server{dc.firstServer(), dc.client} {
		d.addIfDifferent(invariantDNS, s.Name+": "+name, f.lookupDNS(s, name), want, "")
	}
}

// compareCatalog compares the catalog with the running agents, and with the services of the client agent.
func (f *federation) compareCatalog(d *differences, dc *datacenter) {
	type services map[string]struct{ Port int }
	var local services
	f.getJSON(dc.client, "/v1/agent/services", &local)
	d.addIfDifferent(invariantRegistered, dc.client.Name+": agent services",
		sortedList(slices.Collect(maps.Keys(local))), sortedList(slices.Collect(maps.Keys(dc.services))), "")
	var node struct{ Services services }
	f.getJSON(dc.firstServer(), "/v1/catalog/node/"+dc.client.Name, &node)
	d.addIfDifferent(invariantCatalog, dc.client.Name+": catalog services", fmt.Sprint(node.Services), fmt.Sprint(local), "")

	var checks []struct{ Node, CheckID string }
	f.getJSON(dc.firstServer(), "/v1/health/state/passing", &checks)
	var healthy []string
	for _, c := range checks {
		if c.CheckID == "serfHealth" {
			healthy = append(healthy, c.Node)
		}
	}
	d.addIfDifferent(invariantMembers, dc.name+": nodes", sortedList(healthy), sortedList(serverNames(dc.runningAgents())), "")
}

// replicationProblem returns the error that the secondary reports for replication, or "".
func (f *federation) replicationProblem() string {
	var status struct {
		LastSuccess, LastError time.Time
		LastErrorMessage       string
	}
	f.getJSON(f.secondary.firstServer(), "/v1/acl/replication", &status)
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
	f.getJSON(f.secondary.firstServer(), "/v1/ctl/kv-mirrors", &mirrors)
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
	if f.getJSON(dc.firstServer(), "/v1/peering/"+peeringName, &peering); peering.State == "ACTIVE" {
		return ""
	}
	return "the peering of " + dc.name + " is " + peering.State
}
