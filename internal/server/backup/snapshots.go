package backup

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Snapshot is a stored snapshot.
type Snapshot struct {
	Name string
	// Time is the time at which the snapshot was started, in whole seconds.
	Time time.Time
	// Index is the index of the newest log entry in it.
	Index uint64
	// Size is the size of the file in bytes.
	Size int64
	// Cluster is the ID prefix of the cluster that saved it; empty if an older version did.
	Cluster string
}

// A name is consul-DATACENTER-TIME-INDEX-CLUSTER.snap. Older versions wrote no -CLUSTER.
const (
	namePrefix = "consul-"
	nameSuffix = ".snap"
	timeLayout = "20060102T150405Z"
	// clusterDigits is the length of CLUSTER, the first group of a UUID.
	clusterDigits = 8
)

func formatSnapshotName(datacenter, cluster string, t time.Time, index uint64) string {
	if cluster != "" {
		cluster = "-" + cluster
	}
	return fmt.Sprintf("%s%s-%s-%d%s%s", namePrefix, datacenter, t.UTC().Format(timeLayout), index, cluster, nameSuffix)
}

// parseSnapshotName returns the snapshot that f's name describes. It reports false unless f is a snapshot of
// datacenter.
func parseSnapshotName(datacenter string, f File) (Snapshot, bool) {
	rest, hasPrefix := strings.CutPrefix(f.Name, namePrefix+datacenter+"-")
	rest, complete := strings.CutSuffix(rest, nameSuffix)
	stamp, number, _ := strings.Cut(rest, "-")
	number, cluster, tagged := strings.Cut(number, "-")
	t, err := time.Parse(timeLayout, stamp)
	if !hasPrefix || !complete || err != nil || tagged && len(cluster) != clusterDigits {
		return Snapshot{}, false
	}
	index, err := strconv.ParseUint(number, 10, 64)
	return Snapshot{Name: f.Name, Time: t, Index: index, Size: f.Size, Cluster: cluster}, err == nil
}

// tempSnapshotPath returns the path of an unfinished snapshot. It is always the same, so that those of killed processes
// do not accumulate.
func tempSnapshotPath(dir, datacenter, node string) string {
	return filepath.Join(dir, "."+namePrefix+datacenter+"-"+url.PathEscape(node)+".partial")
}

// listSnapshots returns the snapshots that this cluster has saved for this datacenter, oldest first, and the number
// that other clusters have saved for it.
func (r *snapshotJob) listSnapshots(ctx context.Context, clusterIDPrefix string) (list []Snapshot, numForeign int, err error) {
	files, err := r.Storage.List(ctx)
	if err != nil {
		return nil, 0, err
	}
	for _, f := range files {
		if s, ok := parseSnapshotName(r.Datacenter, f); ok && s.Cluster == clusterIDPrefix {
			list = append(list, s)
		} else if ok {
			numForeign++
		}
	}
	slices.SortFunc(list, func(a, b Snapshot) int {
		return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Index, b.Index))
	})
	return list, numForeign, nil
}

// newestNonFutureSnapshot returns the newest snapshot, or the zero Snapshot. It ignores those that a server with a
// wrong clock saved in the future: there would be no new ones until then.
func newestNonFutureSnapshot(sorted []Snapshot, now time.Time) Snapshot {
	for _, s := range slices.Backward(sorted) {
		if !s.Time.After(now.Add(time.Minute)) {
			return s
		}
	}
	return Snapshot{}
}

func findSnapshot(list []Snapshot, name string) (Snapshot, bool) {
	i := slices.IndexFunc(list, func(s Snapshot) bool { return s.Name == name })
	if i < 0 {
		return Snapshot{}, false
	}
	return list[i], true
}

// snapshotsToPrune returns the snapshots to remove, so that retain remain. The one that was just saved always remains.
func snapshotsToPrune(sorted []Snapshot, saved Snapshot, retain int) []Snapshot {
	old := slices.Clone(sorted[:max(0, len(sorted)-retain)])
	return slices.DeleteFunc(old, func(s Snapshot) bool { return s.Name == saved.Name })
}
