package replication_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
)

const (
	// newRoot is the management token of a rebuilt primary datacenter that does not know root.
	newRoot = "55555555-5555-4555-8555-555555555555"
	// other is a token that the tests create.
	other = "66666666-6666-4666-8666-666666666666"

	accept        = "PUT ctl/replication/accept/dc1"
	acceptCommand = "ctl operator replication accept -datacenter dc2 dc1"
	// resumeTimeout is the time within which replication resumes.
	resumeTimeout = 2 * time.Second
)

// logBuffer is a log that goroutines share.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) count(text string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Count(b.text.String(), text)
}

// writeSharedState writes an ACL policy and a configuration entry, and waits until they are replicated.
func (d *datacenter) writeSharedState(name string) {
	d.t.Helper()
	d.wantResponse(`PUT acl/policy {"Name":"`+name+`","Rules":"acl = \"read\""}`, "200 {")
	d.wantResponse(`PUT config {"Kind":"service-defaults","Name":"`+name+`"}`, "200 true")
	time.Sleep(time.Second)
}

// replaceWithEmptyCluster rebuilds the datacenter, and waits until the blocking queries to the old one have returned.
func (d *datacenter) replaceWithEmptyCluster(s settings) *datacenter {
	d.stop()
	d.lost.Store(true)
	fresh := startDatacenter(d.t, d.name, d.others, s)
	fresh.startLeaderTasks()
	time.Sleep(2 * time.Minute)
	return fresh
}

// restart keeps nothing but the replicated state, like a restart or a new leader.
func (d *datacenter) restart() {
	d.stop()
	synctest.Wait()
	d.initComponents()
	d.startLeaderTasks()
}

// restoreSnapshot restores a snapshot, and waits for resumeTimeout.
func (d *datacenter) restoreSnapshot(snapshot []byte) {
	d.t.Helper()
	d.mu.Lock()
	d.writes++
	err := storetest.Restore(d.t, d.db, uint64(d.writes), snapshot, store.Replace{Jump: 1000})
	d.mu.Unlock()
	if err != nil {
		d.t.Fatal(err)
	}
	time.Sleep(resumeTimeout)
}

// wantSuspended checks that the secondary has the state want, and reports why.
func (d *datacenter) wantSuspended(want string) {
	d.t.Helper()
	if got := d.dumpSharedState(); got != want {
		d.t.Errorf("the replicas have changed:\n%s\nwant\n%s", got, want)
	}
	for _, request := range []string{"GET acl/replication", "GET ctl/replication/suspended"} {
		if got := d.doAs("", request); !strings.Contains(got, acceptCommand) {
			d.t.Errorf("%s: got %s, want the command %s", request, got, acceptCommand)
		}
	}
}

// wantInSyncWith checks that the secondary has the state of the primary, and reports no problem.
func (d *datacenter) wantInSyncWith(primary *datacenter) {
	d.t.Helper()
	if got, want := d.dumpSharedState(), primary.dumpSharedState(); got != want {
		d.t.Errorf("the replicas differ:\n%s\nwant\n%s", got, want)
	}
	if got := d.doAs("", "GET ctl/replication/suspended"); got != "200 []" {
		d.t.Errorf("suspended: got %s, want none", got)
	}
}

func TestForeignPrimaryIsNotReplicated(t *testing.T) {
	for name, c := range map[string]struct{ rebuilt, secondary settings }{
		"it knows the replication token":   {},
		"it rejects the replication token": {rebuilt: settings{management: newRoot}},
		"it runs an older version":         {rebuilt: settings{olderVersion: true}},
		"the secondary has older servers":  {secondary: settings{olderServers: true}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dc1, dc2 := startBoth(t, settings{}, c.secondary)
				dc1.writeSharedState("old")
				kept := dc2.dumpSharedState()
				dc1 = dc1.replaceWithEmptyCluster(c.rebuilt)
				dc2.wantSuspended(kept)
				if n := dc2.logged.count("suspended replication"); n != 1 {
					t.Errorf("logged %d times, want once", n)
				}
				before := dc1.logEntryCount()
				dc2.wantResponse(`PUT config {"Kind":"service-defaults","Name":"new"}`, "409 datacenter dc1 is now ")
				if dc1.logEntryCount() != before {
					t.Error("the foreign primary has executed a forwarded write")
				}
				if !c.secondary.olderServers {
					dc2.restart()
					time.Sleep(time.Minute)
					dc2.wantSuspended(kept)
				}
			})
		})
	}
}

func TestRestoredPrimaryIsReplicated(t *testing.T) {
	withFederation(t, func(t *testing.T, dc1, dc2 *datacenter) {
		dc1.writeSharedState("first")
		ancestor := storetest.Dump(t, dc1.db)
		dc1.writeSharedState("second")
		dc1.restoreSnapshot(ancestor)
		dc2.wantInSyncWith(dc1)

		// Each new cluster gets a snapshot of its predecessor, except for the last, which gets that of the first
		// cluster.
		for generation := range 3 {
			snapshot := storetest.Dump(t, dc1.db)
			if generation == 2 {
				snapshot = ancestor
			}
			kept := dc2.dumpSharedState()
			dc1 = dc1.replaceWithEmptyCluster(settings{management: newRoot})
			dc2.wantSuspended(kept)
			dc1.restoreSnapshot(snapshot)
			dc2.wantInSyncWith(dc1)
			dc2.writeSharedState(fmt.Sprint("generation", generation))
			dc2.wantInSyncWith(dc1)
		}
	})
}

func TestSnapshotOfAnUnrelatedClusterIsNotReplicated(t *testing.T) {
	withFederation(t, func(t *testing.T, dc1, dc2 *datacenter) {
		dc1.writeSharedState("old")
		kept := dc2.dumpSharedState()
		unrelated := dc1.replaceWithEmptyCluster(settings{})
		unrelated.replaceWithEmptyCluster(settings{}).restoreSnapshot(storetest.Dump(t, unrelated.db))
		dc2.wantSuspended(kept)
	})
}

func TestAcceptedPrimaryIsReplicated(t *testing.T) {
	withFederation(t, func(t *testing.T, dc1, dc2 *datacenter) {
		dc1.writeSharedState("old")
		dc1.wantResponse(`PUT acl/policy {"Name":"operator","Rules":"operator = \"write\""}`, "200 {")
		dc1.wantResponse(`PUT acl/token {"SecretID":"`+other+`","Policies":[{"Name":"operator"}]}`, "200 {")
		time.Sleep(time.Second)
		kept, snapshot := dc2.dumpSharedState(), storetest.Dump(t, dc2.db)
		dc1 = dc1.replaceWithEmptyCluster(settings{})
		dc1.wantResponse(`PUT acl/token {"SecretID":"`+newRoot+`","Policies":[{"Name":"global-management"}]}`, "200 {")
		for _, token := range []string{"", other, newRoot} {
			if got := dc2.doAs(token, accept); !strings.HasPrefix(got, "403 ") {
				t.Errorf("accept with the token %q: got %s, want 403", token, got)
			}
		}
		dc2.wantResponse("PUT ctl/replication/accept/dc2", "400 ")
		dc2.wantResponse("PUT ctl/replication/accept/typo", "500 read the cluster ID of datacenter typo: No path")
		dc2.wantSuspended(kept)

		dc2.wantResponse("PUT ctl/replication/accept/DC1", `200 {"Cluster":"`)
		time.Sleep(resumeTimeout)
		dc2.wantInSyncWith(dc1)

		// The operator undoes it with a snapshot of the secondary.
		dc2.restoreSnapshot(snapshot)
		dc2.wantSuspended(kept)
	})
}

func TestRebuiltSecondary(t *testing.T) {
	withFederation(t, func(t *testing.T, dc1, dc2 *datacenter) {
		dc1.writeSharedState("old")
		kept, snapshot := dc2.dumpSharedState(), storetest.Dump(t, dc2.db)
		dc1 = dc1.replaceWithEmptyCluster(settings{})
		dc2 = dc2.replaceWithEmptyCluster(settings{})
		dc2.wantInSyncWith(dc1) // it has nothing to lose
		dc2.restoreSnapshot(snapshot)
		dc2.wantSuspended(kept)
	})
}

func TestForeignPrimaryResolvesNoTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dc1, dc2 := startBoth(t, settings{}, settings{noTokens: true})
		dc2.wantResponse("GET acl/policies", "200 [")
		dc1 = dc1.replaceWithEmptyCluster(settings{management: newRoot})
		dc2.wantResponse("GET acl/policies", "200 [") // from the cache, as while the primary is down
		dc2.wantResponse("GET acl/tokens", "409 datacenter dc1 is now ")
		if got := dc2.doAs(newRoot, "GET acl/policies"); !strings.HasPrefix(got, "403 ") {
			t.Errorf("with a token of the foreign primary: got %s, want 403", got)
		}

		// After a restart no token is known, so that only the new primary can authorize the operator.
		dc2.restart()
		dc1.doAs(newRoot, `PUT acl/token {"SecretID":"`+other+`","Policies":[{"Name":"builtin/global-read-only"}]}`)
		for _, c := range []struct{ token, request, want string }{
			{"", accept, "403 "},
			{root, accept, "403 "},
			{other, accept, "403 "},
			{newRoot, "PUT ctl/replication/accept/dc3", "403 "},
			{newRoot, accept, "200 "},
			{other, "GET acl/policies", "200 "},
		} {
			if got := dc2.doAs(c.token, c.request); !strings.HasPrefix(got, c.want) {
				t.Errorf("%s with the token %q: got %s, want %s", c.request, c.token, got, c.want)
			}
		}
	})
}

// TestPrimaryChangesWithinARound replaces the primary between the list of hashes and the request for the contents.
func TestPrimaryChangesWithinARound(t *testing.T) {
	withFederation(t, func(t *testing.T, dc1, dc2 *datacenter) {
		const entry = `PUT config {"Kind":"service-defaults","Name":"web","Protocol":"%s"}`
		dc1.wantResponse(fmt.Sprintf(entry, "http"), "200 true")
		snapshot := storetest.Dump(t, dc1.db)
		dc1.wantResponse(fmt.Sprintf(entry, "tcp"), "200 true")
		foreign := startDatacenter(t, "dc1", new(sync.Map), settings{})
		foreign.startLeaderTasks()
		foreign.wantResponse(fmt.Sprintf(entry, "grpc"), "200 true")
		time.Sleep(time.Second)
		kept := dc2.dumpSharedState()
		dc1.afterResponse.Store(new(func(r *httpapi.WireRequest) {
			if r.Method == http.MethodGet && strings.Contains(r.Path, "entries") {
				dc1.others.Store("dc1", foreign)
			}
		}))
		dc1.restoreSnapshot(snapshot) // the list omits the contents of restored rows
		time.Sleep(2 * time.Minute)
		dc2.wantSuspended(kept)
	})
}

// TestPrimaryIsUpgraded alternates between servers of the primary that report its lineage and older ones.
func TestPrimaryIsUpgraded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dc1, dc2 := startBoth(t, settings{olderServers: true, olderVersion: true}, settings{})
		for i := range 3 {
			dc2.writeSharedState(fmt.Sprint("step", i))
			dc2.wantInSyncWith(dc1)
			dc1.olderVersion = !dc1.olderVersion
			dc1.restart()
		}
	})
}

func TestLocalTokensKeepLinksToDeletedObjects(t *testing.T) {
	for link, deleted := range map[string]string{`"Policies":[{"Name":"p"}]`: "policy", `"Roles":[{"Name":"p"}]`: "role"} {
		t.Run(deleted, func(t *testing.T) {
			withFederation(t, func(t *testing.T, dc1, dc2 *datacenter) {
				const accessor = "77777777-7777-4777-8777-777777777777"
				dc2.writeSharedState("p")
				dc2.wantResponse(`PUT acl/role {"Name":"p","Policies":[{"Name":"p"}]}`, "200 {")
				dc2.wantResponse(`PUT acl/token {"AccessorID":"`+accessor+`","SecretID":"`+other+`","Local":true,`+link+`}`, "200 {")
				snapshot, id := storetest.Dump(t, dc1.db), dc1.lookupID("acl/"+deleted+"/name/p")
				dc2.wantResponse("DELETE acl/"+deleted+"/"+id, "200 true")
				if got := dc2.doAs(other, "GET acl/policies"); !strings.HasPrefix(got, "403 ") {
					t.Errorf("without the %s: got %s, want 403", deleted, got)
				}
				dc2.wantResponse("GET acl/tokens?"+deleted+"="+id, "200 []")
				for _, request := range []string{"GET acl/token/" + accessor, "PUT acl/token/" + accessor + "/clone {}"} {
					if got := dc2.do(request); !strings.HasPrefix(got, "200 ") || strings.Contains(got, id) {
						t.Errorf("%s: got %s, want a token without the link", request, got)
					}
				}
				dc1.restoreSnapshot(snapshot)
				if got := dc2.doAs(other, "GET acl/policies"); !strings.HasPrefix(got, "200 ") {
					t.Errorf("after the restore: got %s, want 200", got)
				}
			})
		})
	}
}

func TestLargeDeletionsAreLogged(t *testing.T) {
	withFederation(t, func(t *testing.T, dc1, dc2 *datacenter) {
		const line = `msg="deleting objects that do not exist in the primary datacenter"`
		empty := storetest.Dump(t, dc1.db)
		for i := range 13 {
			dc1.writeSharedState(fmt.Sprint("p", i))
		}
		before := dc2.logged.count(line)
		dc2.wantResponse("DELETE config/service-defaults/p0", "200 ")
		if dc2.logged.count(line) != before {
			t.Error("the deletion of one entry was logged")
		}
		dc1.restoreSnapshot(empty)
		for _, want := range []string{" table=config-entries count=12 ", " table=acl-policies count=13 "} {
			if n := dc2.logged.count(line + want); n != 1 {
				t.Errorf("%s was logged %d times, want once", want, n)
			}
		}
	})
}
