package schedule

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// The operations of a Recovery.
const (
	RestoreOlder   Kind = "restore older"   // any earlier snapshot is restored in the running cluster
	RestoreNewer   Kind = "restore newer"   // the same, followed by a snapshot of the state that it replaced
	RestoreIntoNew Kind = "restore in new"  // all servers lose their data, and a snapshot is restored after Hold
	RebuildEmpty   Kind = "rebuild empty"   // the same, but the cluster stays empty until the others have reacted
	AcceptPrimary  Kind = "accept primary"  // counted only: the operator accepts a new primary in the secondary
	RenewPeering   Kind = "renew a peering" // counted only: the operator establishes a lost peering again
)

// recoveries are chosen by weight.
var recoveries = []weightedKind{
	{3, RestoreOlder, 0, 0},
	{2, RestoreNewer, 0, 15 * time.Second},
	{3, RestoreIntoNew, 0, 20 * time.Second},
	{3, RebuildEmpty, 0, 20 * time.Second},
}

// targets are the datacenters that Step.Pick selects from. Most replicas depend on the primary.
var targets = []string{primaryName, primaryName, secondaryName, peerName}

// Recovery is a schedule of restores and rebuilt clusters in three datacenters: a primary, a secondary that
// replicates it and mirrors its KV keys, and a peer of one of them. ACLs deny by default.
type Recovery struct {
	Seed uint64
	// Large is the datacenter that has three servers instead of one, or empty.
	Large string
	// Peered is the datacenter that has the peering, and Dials whether it connects to the peer or the reverse.
	Peered string
	Dials  bool
	// Token is the secret that agents, the mirror and watchers use: the initial management token, or a token that a
	// rebuilt cluster does not know before the restore.
	Token string
	Steps []Step
}

// GenerateRecovery returns the Recovery for a seed. It contains only the kinds for which allowed reports true.
func GenerateRecovery(seed uint64, allowed func(Kind) bool) Recovery {
	r := rand.New(rand.NewPCG(seed, 0))
	s := Recovery{
		Seed:   seed,
		Peered: oneOf(r, primaryName, secondaryName),
		Dials:  r.IntN(2) == 0,
		Token:  oneOf(r, rootToken, createdToken),
	}
	if r.IntN(4) == 0 {
		s.Large = oneOf(r, targets...)
	}
	for range 2 + r.IntN(2) {
		s.Steps = appendStep(s.Steps, r, recoveries, allowed, 2*time.Second)
	}
	return s
}

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// String returns the schedule with a line for each step.
func (s Recovery) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d: three servers in %q, peering in %s (dials: %v), agents use the management token: %v\n",
		s.Seed, s.Large, s.Peered, s.Dials, s.Token == rootToken)
	for _, st := range s.Steps {
		fmt.Fprintf(&b, "  %s: %v\n", targets[st.Pick%len(targets)], st)
	}
	return b.String()
}

// RecoverySite is the environment in which a Recovery is played.
type RecoverySite struct {
	// NewCluster returns an empty Cluster on Network. It is called once per datacenter.
	NewCluster func() Cluster
	Network    Network
	// Dir receives the timeline if an invariant is violated.
	Dir string
}

// PlayRecovery plays a schedule and stops its agents. It uses only their HTTP API and DNS. The schedule stops after the
// first step that violates one of these invariants:
//
//   - No response index decreases, except when a cluster is rebuilt empty. After a restore, every index exceeds all
//     that the datacenter returned before, including those of lost clusters.
//   - After 10 s without writes, all derived data equals its source or reports why not: replicas, the mirror, imported
//     services, the catalog (derived from registrations and members), agent caches, DNS, and watchers.
//   - A replica that reports a problem recovers by itself, unless its source was replaced by unrelated data.
//   - The next write wakes every watcher.
//   - The secondary loses no data to an empty primary, and its local tokens keep their policies.
func PlayRecovery(ctx context.Context, s Recovery, site RecoverySite) Report {
	f := newFederation(ctx, s, site)
	f.start()
	f.checkRecovered()
	for _, st := range s.Steps {
		if f.record.hasViolations() {
			break
		}
		f.runStep(st)
	}
	f.record.report.Cluster = f.record.elapsed()
	f.close()
	if f.record.hasViolations() {
		f.record.saveEvidence(s, nil)
	}
	return f.record.report
}

// snapshot is a saved state of one datacenter.
type snapshot struct {
	archive string
	keys    string // the KV keys in it
	era     int    // federation.era when it was saved
}

// runStep runs one step between random writes, and checks the invariants.
func (f *federation) runStep(st Step) {
	dc := f.datacenterByName(targets[st.Pick%len(targets)])
	f.makeRandomChanges()
	latest := f.saveSnapshot(dc)
	f.makeRandomChanges()
	time.Sleep(st.After)
	f.record.logf("%s: %v", dc.name, st)
	older := oneOf(f.rand, latest, oneOf(f.rand, dc.snapshots...))
	if dc.restores > 1 && (st.Kind == RestoreIntoNew || st.Kind == RebuildEmpty) {
		// Repeated restores have moved the index ahead of the clock, which a new cluster cannot know from an earlier
		// snapshot. docs/how-to/backup-and-restore.md documents this exception to the order of indexes.
		older = latest
	}
	switch st.Kind {
	case RestoreOlder:
		f.restoreSnapshot(dc, older)
	case RestoreNewer:
		newer := f.saveSnapshot(dc)
		f.restoreSnapshot(dc, older)
		time.Sleep(st.Hold)
		f.restoreSnapshot(dc, newer)
	case RestoreIntoNew:
		f.rebuildDatacenter(dc, st.Variant)
		time.Sleep(st.Hold)
		f.restoreSnapshot(dc, older)
	case RebuildEmpty:
		time.Sleep(wakeBound) // replication of the last writes
		before := f.readSecondaryReplicas()
		f.rebuildDatacenter(dc, st.Variant)
		time.Sleep(quietBound + st.Hold)
		if dc == f.primary {
			f.checkReplicasKept(before)
		}
		if f.rand.IntN(3) == 0 {
			f.restoreSnapshot(dc, older)
		} else {
			f.continueWithoutRestore(dc)
		}
	default:
	}
	if !f.unrelated && f.rand.IntN(3) == 0 {
		f.makeRandomChanges()
	}
	f.checkRecovered()
	f.record.countStep(st.Kind, nil)
}

func (f *federation) saveSnapshot(dc *datacenter) snapshot {
	f.record.logf("%s: save snapshot %d", dc.name, len(dc.snapshots))
	s := snapshot{
		archive: string(f.mustRequest(dc.firstServer(), http.MethodGet, "/v1/snapshot", "").Body),
		keys:    f.readQuery(dc.firstServer(), appKeys),
		era:     f.era,
	}
	dc.snapshots = append(dc.snapshots, s)
	return s
}

// restoreSnapshot restores a snapshot, and checks the data and the indexes that the servers return immediately
// afterwards.
func (f *federation) restoreSnapshot(dc *datacenter, s snapshot) {
	f.record.logf("%s: restore snapshot %d", dc.name, slices.Index(dc.snapshots, s))
	dc.floor = dc.highestIndex()
	dc.restores++
	f.mustRequest(oneOf(f.rand, dc.servers...), http.MethodPut, "/v1/snapshot", s.archive)
	f.record.logf("%s: restored", dc.name)
	f.unrelated = f.unrelated || s.era != f.era
	if got := f.readQuery(dc.firstServer(), appKeys); got != s.keys {
		f.addViolationf(invariantRestored, "%s has %s, want %s", dc.name, got, s.keys)
	}
	for _, q := range f.watchedQueries(dc) {
		if index := responseIndex(f.mustRequest(dc.firstServer(), http.MethodGet, q.path, "")); index <= dc.floor {
			f.addViolationf(invariantIndexJump, "%s: %s has index %d, want more than %d", dc.name, q.path, index, dc.floor)
		}
	}
}

// rebuildDatacenter kills all servers of a datacenter and starts empty ones at their addresses. Depending on variant,
// they keep their names and node IDs as in the recovery guide, neither, or only their names.
func (f *federation) rebuildDatacenter(dc *datacenter, variant int) {
	f.abortOnError(dc.cluster.Kill(dc.servers...))
	dc.rebuilds.Add(1)
	for i, s := range dc.servers {
		lost := "."
		switch variant % 3 {
		case 0:
			lost = "raft"
		case 1:
			renamed := *s
			renamed.Name = fmt.Sprintf("%s-server%d-%d", dc.name, i, dc.rebuilds.Load())
			s, dc.servers[i] = &renamed, &renamed
		}
		f.abortOnError(os.RemoveAll(filepath.Join(dc.cluster.DataDir(s), lost)))
		f.abortOnError(dc.cluster.Start(s))
	}
	f.awaitLeader(dc)
	f.record.logf("%s: rebuilt", dc.name)
}

// continueWithoutRestore does what an operator without a snapshot does: configure the new cluster, give its agents
// their tokens, and restart its applications.
func (f *federation) continueWithoutRestore(dc *datacenter) {
	f.record.logf("%s: continue without a restore", dc.name)
	f.unrelated = true
	dc.floor = 0
	f.writeInitialData(dc)
	for _, s := range dc.runningAgents() {
		f.writeAndLog(s, http.MethodPut, "/v1/agent/token/agent", `{"Token": %q}`, f.schedule.Token)
	}
	f.restartWatchers(dc)
}

// reconnectDatacenters reconnects the datacenters after one of them was replaced by unrelated data.
func (f *federation) reconnectDatacenters() {
	if f.replicationProblem() != "" {
		f.record.logf("accept the primary")
		f.mustRequest(f.secondary.firstServer(), http.MethodPut, acceptPrimaryPath, "")
		f.record.countStep(AcceptPrimary, nil)
	}
	time.Sleep(quietBound) // an accepted primary changes the CA of the secondary, which the peer has to trust
	f.record.logf("renew the peering")
	f.establishPeering()
	f.record.countStep(RenewPeering, nil)
	f.unrelated = false
	f.era++
}
