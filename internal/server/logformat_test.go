package server

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/state"
	"github.com/ctl-sh/ctl/internal/state/autopilot"
	"github.com/ctl-sh/ctl/internal/state/clusterinfo"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/lineage"
	"github.com/ctl-sh/ctl/internal/state/ratelimit"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// TestCommandsOfNewerFormats sends a command right after an election, while the leader does not know yet which
// log formats the servers support.
func TestCommandsOfNewerFormats(t *testing.T) {
	for _, c := range []struct {
		name  string
		learn func(t *testing.T, f *logFormatManager) // what the leader finds out after a second
		after time.Duration
		want  string // substring of the error
	}{
		{"every server supports it", func(t *testing.T, f *logFormatManager) {
			storetest.Apply(t, f.db, 2, clusterinfo.TypeChange, &clusterinfo.Change{ID: "a", Format: f.db.NewestFormat()})
			f.outdated.Set(nil)
		}, time.Second, ""},
		{"one server is older", func(_ *testing.T, f *logFormatManager) { f.outdated.Set([]string{"s3"}) }, time.Second, "upgrade s3"},
		{"no server can be asked", func(*testing.T, *logFormatManager) {}, 2 * rpcTimeout, "upgrade the older servers"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &logFormatManager{db: storetest.Open(t, clusterinfo.Module(), kv.Module())}
				storetest.Apply(t, f.db, 1, clusterinfo.TypeChange, &clusterinfo.Change{ID: "a", Format: 1})
				time.AfterFunc(time.Second, func() { c.learn(t, f) })
				start := time.Now()
				err := f.checkCommandSupported(t.Context(), kv.TypeExpiring, nil)
				if took := time.Since(start); took != c.after {
					t.Errorf("took %v, want %v", took, c.after)
				}
				if c.want == "" && err != nil || c.want != "" && (!failure.Is(err, failure.Unsupported) || !strings.HasSuffix(err.Error(), c.want)) {
					t.Errorf("error %v, want one with %q", err, c.want)
				}
				if err := f.checkCommandSupported(t.Context(), kv.TypeChange, nil); err != nil {
					t.Errorf("a command of the first format: %v", err)
				}
			})
		})
	}
}

func TestFieldsOfNewerFormats(t *testing.T) {
	f := &logFormatManager{db: storetest.Open(t, clusterinfo.Module(), autopilot.Module())}
	storetest.Apply(t, f.db, 1, clusterinfo.TypeChange, &clusterinfo.Change{ID: "a", Format: 6})
	f.outdated.Set([]string{"s3"})
	plain, extended := &autopilot.Change{}, &autopilot.Change{Config: autopilot.Config{UpgradeVersionTag: "v"}}
	if err := f.checkCommandSupported(t.Context(), autopilot.TypeChange, plain); err != nil {
		t.Errorf("without the new field: %v", err)
	}
	if err := f.checkCommandSupported(t.Context(), autopilot.TypeChange, extended); !failure.Is(err, failure.Unsupported) {
		t.Errorf("with the new field and an older server: got %v, want Unsupported", err)
	}
	storetest.Apply(t, f.db, 2, clusterinfo.TypeChange, &clusterinfo.Change{ID: "a", Format: f.db.NewestFormat()})
	if err := f.checkCommandSupported(t.Context(), autopilot.TypeChange, extended); err != nil {
		t.Errorf("with the new field after the upgrade: %v", err)
	}
}

func TestRestoringNewTableRequiresItsFormat(t *testing.T) {
	f := &logFormatManager{db: storetest.Open(t, state.Modules()...)}
	storetest.Apply(t, f.db, 1, clusterinfo.TypeChange, &clusterinfo.Change{ID: "c", Format: 7})
	f.outdated.Set([]string{"s3"})
	for table, rejected := range map[string]bool{"": false, lineage.Table: false, ratelimit.Table: true} {
		err := f.checkCommandSupported(t.Context(), store.TypeStage, &store.Stage{Table: table})
		if failure.Is(err, failure.Unsupported) != rejected {
			t.Errorf("staging table %q: error %v, want a rejection: %t", table, err, rejected)
		}
	}
}
