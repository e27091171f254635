package bench

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

const (
	// instancesPerNode is also the number of instances of every service except bigService.
	instancesPerNode = 20
	// bigService has an instance on each of the first bigServiceNodes nodes.
	bigService      = "big"
	bigServiceNodes = 2000
	// catalogWriters is the number of clients that fill the catalog.
	catalogWriters = 4
	// readsAfterWrite and watchedChanges are the numbers of operations that a figure is the mean of.
	readsAfterWrite = 20
	watchedChanges  = 10
)

// txnOp is an operation in a transaction.
type txnOp = map[string]map[string]any

func setServiceOp(node, name string, port int, tags ...string) txnOp {
	service := map[string]any{"ID": name, "Service": name, "Port": port, "Tags": tags, "Meta": map[string]string{"version": "1.2.3"}}
	return txnOp{"Service": {"Verb": "set", "Node": node, "Service": service}}
}

func setCheckOp(node, service, status string) txnOp {
	return txnOp{"Check": {"Verb": "set", "Check": map[string]string{
		"Node":      node,
		"CheckID":   "c-" + service,
		"ServiceID": service,
		"Name":      "alive",
		"Status":    status,
		"Output":    "HTTP GET: 200 OK",
	}}}
}

// flippedStatus returns a status that differs from that for n-1, and for 0 from that of a new check.
func flippedStatus(n int) string { return []string{api.Critical, api.Passing}[n%2] }

// catalogRun measures one server, which has a large catalog, and one client agent.
type catalogRun struct {
	Config
	agents   *agentSet
	scenario string
	results  []Measurement
}

func benchCatalog(ctx context.Context, c Config) (all []Measurement, err error) {
	for _, instances := range c.Instances {
		r := &catalogRun{Config: c, scenario: fmt.Sprintf("catalog: %d instances; goals are ratios to Consul unless they have a unit", instances)}
		err := r.run(ctx, max(instances/instancesPerNode, 1))
		if all = append(all, r.results...); err != nil {
			return all, err
		}
	}
	return all, nil
}

// startAgents starts the server and the client agent. Unless it fails, the caller must close r.agents.
func (r *catalogRun) startAgents(ctx context.Context) error {
	dir, err := r.makeTempDir("catalog")
	if err != nil {
		return err
	}
	var alloc agentproc.Allocator
	settings := map[string]any{"disable_update_check": true, "performance": map[string]any{"raft_multiplier": 1}}
	if r.agents, err = r.startAgentsAt(ctx, dir, alloc.Loopback(2), 1, settings); err != nil {
		return err
	}
	r.agents.http.Transport = &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: catalogWriters}
	return nil
}

func (r *catalogRun) run(ctx context.Context, nodes int) error {
	if err := r.startAgents(ctx); err != nil {
		return err
	}
	defer r.agents.close()
	for _, step := range []func() error{
		func() error { return r.fill(ctx, nodes) },
		func() error { return r.measureIdle(ctx) },
		func() error { return r.measureReadAfterWrite(ctx, "catalog/services", "0.1") },
		func() error { return r.measureReadAfterWrite(ctx, "health/state/critical", "1") },
		func() error { return r.measureAgentWatch(ctx) },
		func() error { return r.measureListWatch(ctx) },
		func() error {
			return r.agents.profileHeap(ctx, r.Config, fmt.Sprint("catalog ", nodes*instancesPerNode))
		},
		func() error { return r.measureRestart(ctx) },
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func (r *catalogRun) server() *agentproc.Process { return r.agents.procs[0] }

func (r *catalogRun) record(m Measurement) {
	m.Scenario = r.scenario
	r.results = append(r.results, m)
	fmt.Fprintf(r.Log, "%s: %s\n", m.Case, m.formatValue())
}

func (r *catalogRun) recordTime(name string, d time.Duration) {
	r.record(Measurement{Case: name, Times: []time.Duration{d}})
}

// write applies a transaction on the server.
func (r *catalogRun) write(ctx context.Context, ops ...txnOp) error {
	body, err := json.Marshal(ops)
	if err != nil {
		return err
	}
	_, err = r.server().Send(ctx, r.agents.http, http.MethodPut, "/v1/txn", string(body))
	return err
}

// read discards the response to a request, and returns its index.
func (r *catalogRun) read(ctx context.Context, from *agentproc.Process, path string) (index string, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+from.Spec.HTTPAddr()+"/v1/"+path, nil)
	if err != nil {
		return "", err
	}
	resp, err := r.agents.http.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("GET %s: %s", path, resp.Status)
	}
	_, err = io.Copy(io.Discard, resp.Body)
	return resp.Header.Get(api.IndexHeader), err
}

// fill registers the nodes, each with its instances and a check for each instance.
func (r *catalogRun) fill(ctx context.Context, nodes int) error {
	start := time.Now()
	writers, ctx := errgroup.WithContext(ctx)
	writers.SetLimit(catalogWriters)
	for n := range nodes {
		writers.Go(func() error {
			node, address := "n"+strconv.Itoa(n), fmt.Sprintf("127.77.%d.%d", n/250%256, n%250+1)
			ops := []txnOp{{"Node": {"Verb": "set", "Node": map[string]string{"Node": node, "Address": address}}}}
			for slot := range instancesPerNode {
				name := fmt.Sprintf("s%d-%d", n/instancesPerNode, slot)
				if slot == 0 && n < bigServiceNodes {
					name = bigService
				}
				ops = append(ops, setServiceOp(node, name, 8000+slot, "v1", "http"), setCheckOp(node, name, api.Passing))
			}
			return r.write(ctx, ops...)
		})
	}
	if err := writers.Wait(); err != nil {
		return err
	}
	r.recordTime("fill the catalog", time.Since(start))
	return nil
}

// serverCPU returns the CPU time that the server uses while work runs.
func (r *catalogRun) serverCPU(work func() error) (time.Duration, error) {
	before, err := agentproc.ReadThreadUsage(r.server().PID())
	if err != nil {
		return 0, err
	}
	if err := work(); err != nil {
		return 0, err
	}
	after, err := agentproc.ReadThreadUsage(r.server().PID())
	return after.CPU - before.CPU, err
}

// measureIdle lets the server finish the work that filling has caused, and then measures it while nothing happens.
func (r *catalogRun) measureIdle(ctx context.Context) error {
	period := 2 * r.Duration // by default as long as the interval of the gauges
	backoff.Sleep(ctx, period)
	u, err := r.server().Usage()
	if err != nil {
		return err
	}
	r.record(Measurement{Case: "server memory (goal: 0.25)", Bytes: u.RSS})
	cpu, err := r.serverCPU(func() error {
		backoff.Sleep(ctx, period)
		return ctx.Err()
	})
	if err == nil {
		r.record(Measurement{Case: "idle server", Share: cpu.Seconds() / period.Seconds()})
	}
	return err
}

// measureReadAfterWrite measures a write that changes a check and the tags of a service, together with a read of path.
func (r *catalogRun) measureReadAfterWrite(ctx context.Context, path, goal string) error {
	cpu, err := r.serverCPU(func() error {
		for n := range readsAfterWrite {
			if err := r.write(ctx, setCheckOp("n0", "s0-2", flippedStatus(n)), setServiceOp("n0", "x", 1+n, "t"+strconv.Itoa(n))); err != nil {
				return err
			}
			if _, err := r.read(ctx, r.server(), path); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		r.recordTime(fmt.Sprintf("%s after a write, server CPU (goal: %s)", path, goal), cpu/readsAfterWrite)
	}
	return err
}

// startWatch reads path twice, so that the agent has set up whatever a blocking query needs. It returns a function that
// changes the check of service watchedChanges times while a blocking query waits, and calls changed after each response.
func (r *catalogRun) startWatch(ctx context.Context, at *agentproc.Process, path, service string) (func(changed func() error) error, error) {
	pause := r.Duration / 16 // for the query to arrive and start waiting
	index, err := r.read(ctx, at, path)
	if err == nil {
		index, err = r.read(ctx, at, fmt.Sprintf("%s&index=%s&wait=%dms", path, index, 3*pause.Milliseconds()+1))
	}
	return func(changed func() error) error {
		for n := range watchedChanges {
			var write errgroup.Group
			write.Go(func() error {
				backoff.Sleep(ctx, pause)
				return r.write(ctx, setCheckOp("n0", service, flippedStatus(n)))
			})
			next, err := r.read(ctx, at, path+"&wait=1m&index="+index)
			if err := cmp.Or(write.Wait(), err, changed()); err != nil {
				return err
			}
			if next == index {
				return fmt.Errorf("the blocking query for %s missed a change", path)
			}
			index = next
		}
		return nil
	}, err
}

// measureAgentWatch measures changes of the big service while a client of the client agent watches it.
func (r *catalogRun) measureAgentWatch(ctx context.Context) error {
	change, err := r.startWatch(ctx, r.agents.procs[1], "health/service/"+bigService+"?passing", bigService)
	if err != nil {
		return err
	}
	before, countErr := r.bytesFromServer(ctx)
	cpu, err := r.serverCPU(func() error { return change(ctx.Err) })
	if err != nil {
		return err
	}
	const name = "one check changes in the big service, "
	after, err := r.bytesFromServer(ctx)
	if err = cmp.Or(countErr, err); err != nil {
		fmt.Fprintf(r.Log, "cannot measure the traffic to the client agent: %v\n", err)
	} else {
		r.record(Measurement{Case: name + "sent to a watching agent (goal: 1 KiB)", Bytes: (after - before) / watchedChanges, Each: true})
	}
	r.recordTime(name+"server CPU", cpu/watchedChanges)
	return nil
}

// bytesFromServer returns the number of bytes that the open connections to the server's RPC port have received. Source:
// ss(8).
func (r *catalogRun) bytesFromServer(ctx context.Context) (total int64, err error) {
	out, err := exec.CommandContext(ctx, "ss", "--tcp", "--info", "--numeric", "dst", r.server().Spec.Bind+":8300").Output()
	for field := range bytes.FieldsSeq(out) {
		if text, ok := strings.CutPrefix(string(field), "bytes_received:"); ok {
			n, err := strconv.ParseInt(text, 10, 64)
			if err != nil {
				return 0, err
			}
			total += n
		}
	}
	return total, err
}

// measureListWatch measures changes while a client of the server watches all checks.
func (r *catalogRun) measureListWatch(ctx context.Context) error {
	change, err := r.startWatch(ctx, r.server(), "health/state/any?stale", "s0-1")
	if err != nil {
		return err
	}
	var peak int64
	cpu, err := r.serverCPU(func() error {
		return change(func() error {
			u, err := r.server().Usage()
			peak = max(peak, u.RSS)
			return err
		})
	})
	if err == nil {
		r.recordTime("health/state/any watcher, server CPU per change (goal: 0.25)", cpu/watchedChanges)
		r.record(Measurement{Case: "server memory with that watcher (goal: 0.25)", Bytes: peak})
	}
	return err
}

func (r *catalogRun) measureRestart(ctx context.Context) error {
	r.server().Kill()
	p, took, err := timedStart(ctx, r.Kind, r.server().Spec)
	if err == nil {
		r.agents.procs[0] = p
		r.recordTime("restart after SIGKILL, to the first write", took)
	}
	return err
}
