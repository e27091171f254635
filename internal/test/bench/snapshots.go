package bench

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/bench/load"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// The limits of the scenario snapshots for a state of largeState bytes or more.
const (
	largeState            = 1 << 30
	maxSnapshotTime       = time.Minute
	maxSnapshotGrowth     = 200 << 20 // growth of resident memory during a save
	minSnapshotWriteRatio = 0.5       // write rate during a save, relative to before
)

// The state consists of keys with values of stateValue bytes, written in transactions of stateOps operations.
const (
	stateValue = 4 << 10
	stateOps   = 64
)

// usage is the resources that the servers used during an operation.
type usage struct {
	took, cpu time.Duration
	// growth is the peak increase of a server's resident memory, and finalGrowth the increase at the end.
	growth, finalGrowth int64
}

// benchSnapshots saves the state of three servers and restores it, and saves it again during writes.
func benchSnapshots(ctx context.Context, c Config) (rows []Measurement, err error) {
	dir, err := c.makeTempDir("snapshots")
	if err != nil {
		return nil, err
	}
	// The files have several times the size of the state.
	defer os.RemoveAll(dir)
	a, err := c.startAgents(ctx, dir, 0, map[string]any{
		"enable_debug": true, // to take profiles during a run
		// The write rates are comparable only if the servers take no automatic snapshots.
		"raft_snapshot_threshold": 100_000_000,
	})
	if err != nil {
		return nil, err
	}
	defer a.close()
	leader, _, err := a.findLeader(ctx)
	if err != nil {
		return nil, err
	}
	address, file := a.procs[leader].Spec.HTTPAddr(), filepath.Join(dir, "backup.snap")
	filled, err := a.measureUsage(func() error {
		err := a.fillState(ctx, address, c.StateBytes)
		backoff.Sleep(ctx, c.Duration) // the servers return unused memory
		return err
	})
	if err != nil {
		return nil, err
	}
	save := func() error { return a.downloadToFile(ctx, "http://"+address+"/v1/snapshot", file) }
	name := fmt.Sprintf("snapshots: three servers with %d MiB", c.StateBytes>>20)
	add := func(what string, u usage) {
		rows = append(rows,
			Measurement{Scenario: name, Case: what, Times: []time.Duration{u.took}},
			Measurement{Scenario: name, Case: what + ": CPU time", Times: []time.Duration{u.cpu}},
			Measurement{Scenario: name, Case: what + ": additional memory", Bytes: max(u.growth, 1)})
		fmt.Fprintf(c.Log, "%s: %s ms, %s ms CPU, %d MiB additional memory\n", what, formatMillis(u.took), formatMillis(u.cpu), u.growth>>20)
	}

	rows = append(rows, Measurement{Scenario: name, Case: "memory used by the state", Bytes: max(filled.finalGrowth, 1)})
	alone, err := a.measureUsage(save)
	if err != nil {
		return rows, err
	}
	add("save", alone)

	if _, err := a.sendRequest(ctx, http.MethodPut, leader, "/v1/kv/late"); err != nil {
		return rows, err
	}
	backoff.Sleep(ctx, c.Duration)
	restored, err := a.measureUsage(func() error { return a.restoreSnapshot(ctx, address, file) })
	if err != nil {
		return rows, err
	}
	add("restore", restored)
	if _, err := a.sendRequest(ctx, http.MethodGet, leader, "/v1/kv/late"); err == nil {
		return rows, errors.New("a key written after the snapshot still exists after the restore")
	}
	if _, err := a.sendRequest(ctx, http.MethodGet, leader, "/v1/kv/"+stateKey(0)); err != nil {
		return rows, err
	}

	backoff.Sleep(ctx, c.Duration)
	writing := a.startWriters(ctx, address)
	before := writing.measureRate(func() { backoff.Sleep(ctx, c.Duration) })
	var busy usage
	during := writing.measureRate(func() { busy, err = a.measureUsage(save) })
	if err := errors.Join(err, writing.stop()); err != nil {
		return rows, err
	}
	add("save under write load", busy)
	fmt.Fprintf(c.Log, "writes/s: %.0f before the save, %.0f during the save\n", before, during)
	rows = append(rows, Measurement{Scenario: name, Case: "writes/s before the save", Count: int64(before)},
		Measurement{Scenario: name, Case: "writes/s during the save", Count: int64(during)})
	if c.StateBytes < largeState {
		return rows, nil
	}
	return rows, errors.Join(
		alone.checkLimits("the save", maxSnapshotGrowth), busy.checkLimits("the save under write load", maxSnapshotGrowth),
		restored.checkLimits("the restore", filled.finalGrowth+maxSnapshotGrowth), checkRate(before, during))
}

// checkLimits returns an error if an operation exceeded its limits.
func (u usage) checkLimits(what string, maxGrowth int64) error {
	if u.took > maxSnapshotTime || u.growth > maxGrowth {
		return fmt.Errorf("%s took %v and used %d MiB of memory; the limits are %v and %d MiB", what, u.took.Round(time.Second), u.growth>>20, maxSnapshotTime, maxGrowth>>20)
	}
	return nil
}

func checkRate(before, during float64) error {
	if during < minSnapshotWriteRatio*before {
		return fmt.Errorf("write rate dropped to %.0f/s during the save, from %.0f/s", during, before)
	}
	return nil
}

func stateKey(n int) string { return fmt.Sprintf("state/%08d", n) }

// fillState writes keys of size bytes in total. Half of each value is random; the other half can be compressed.
func (a *agentSet) fillState(ctx context.Context, address string, size int64) error {
	const clients = 8
	keys := int(size / stateValue)
	errs := make(chan error, clients)
	for id := range clients {
		go func() { // awaited below
			random := rand.NewChaCha8([32]byte{byte(id)})
			value := bytes.Repeat([]byte("a part of a configuration. "), stateValue/27+1)[:stateValue]
			var body bytes.Buffer
			for first := id * stateOps; first < keys; first += clients * stateOps {
				body.Reset()
				for n := first; n < min(first+stateOps, keys); n++ {
					_, _ = random.Read(value[:stateValue/2]) // never fails
					fmt.Fprintf(&body, `%c{"KV":{"Verb":"set","Key":%q,"Value":%q}}`, "[,"[min(n-first, 1)], stateKey(n), base64.StdEncoding.EncodeToString(value))
				}
				body.WriteByte(']')
				if err := a.streamRequest(ctx, http.MethodPut, "http://"+address+"/v1/txn", &body, io.Discard); err != nil {
					errs <- err
					return
				}
			}
			errs <- nil
		}()
	}
	var all error
	for range clients {
		all = errors.Join(all, <-errs)
	}
	return all
}

// streamRequest sends a request without a timeout and copies the response body.
func (a *agentSet) streamRequest(ctx context.Context, method, url string, body io.Reader, to io.Writer) error {
	req, err := http.NewRequestWithContext(ctx, method, url, body)
	if err != nil {
		return err
	}
	resp, err := a.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, err := io.ReadAll(io.LimitReader(resp.Body, 1000))
		return errors.Join(fmt.Errorf("%s %s: status %d: %s", method, url, resp.StatusCode, text), err)
	}
	_, err = io.Copy(to, resp.Body)
	return err
}

func (a *agentSet) downloadToFile(ctx context.Context, url, name string) error {
	file, err := os.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(a.streamRequest(ctx, http.MethodGet, url, nil, file), file.Close())
}

func (a *agentSet) restoreSnapshot(ctx context.Context, address, name string) error {
	file, err := os.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	return a.streamRequest(ctx, http.MethodPut, "http://"+address+"/v1/snapshot", file, io.Discard)
}

// measureUsage returns the resources that the servers use while work runs.
func (a *agentSet) measureUsage(work func() error) (usage, error) {
	before, err := a.readUsages()
	if err != nil {
		return usage{}, err
	}
	var u usage
	begun, done := time.Now(), make(chan error, 1)
	go func() { done <- work() }() // awaited below
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		var end bool
		select {
		case err = <-done:
			u.took, end = time.Since(begun), true
		case <-tick.C:
		}
		now, usageErr := a.readUsages()
		if err = errors.Join(err, usageErr); err != nil {
			return u, err
		}
		u.cpu, u.finalGrowth = 0, 0
		for i := range now {
			u.cpu += now[i].CPU - before[i].CPU
			u.finalGrowth = max(u.finalGrowth, now[i].RSS-before[i].RSS)
		}
		u.growth = max(u.growth, u.finalGrowth)
		if end {
			return u, nil
		}
	}
}

func (a *agentSet) readUsages() ([]agentproc.Usage, error) {
	all := make([]agentproc.Usage, len(a.procs))
	for i, p := range a.procs {
		var err error
		if all[i], err = p.Usage(); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// writers is a write load that runs until stop is called.
type writers struct {
	sent atomic.Int64
	stop func() error
}

// startWriters starts 16 clients that write small values.
func (a *agentSet) startWriters(ctx context.Context, address string) *writers {
	ctx, cancel := context.WithCancel(ctx)
	w, ended := &writers{}, make(chan error, 1)
	go func() { // exits on stop
		r, err := load.Loop{Address: address, Clients: 16, Duration: time.Hour, Request: func(buf []byte, client, n int) []byte {
			w.sent.Add(1)
			return load.AppendPutKey(buf, address, benchKey((client*7919+n)%benchKeys), client, n, valueBytes)
		}}.Run(ctx)
		if errors.Is(err, context.Canceled) {
			err = nil
		}
		if r.Errors > 0 {
			err = errors.Join(err, fmt.Errorf("%d writes failed: %s", r.Errors, r.Problem))
		}
		ended <- err
	}()
	w.stop = func() error { cancel(); return <-ended }
	return w
}

// measureRate returns the number of writes per second while work runs.
func (w *writers) measureRate(work func()) float64 {
	begun, first := time.Now(), w.sent.Load()
	work()
	return float64(w.sent.Load()-first) / time.Since(begun).Seconds()
}
