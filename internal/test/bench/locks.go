package bench

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/test/bench/load"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// lockClients is the number of clients of the scenarios for locks and transactions.
const lockClients = 64

// withThreeServers starts three servers, runs a scenario against their leader, and stops them.
func (c Config) withThreeServers(ctx context.Context, name string, run func(a *agentSet, leader string) ([]Measurement, error)) ([]Measurement, error) {
	dir, err := c.makeTempDir(name)
	if err != nil {
		return nil, err
	}
	a, err := c.startAgents(ctx, dir, 0, map[string]any{"limits": map[string]any{"http_max_conns_per_client": 1000}})
	if err != nil {
		return nil, err
	}
	defer a.close()
	leader, _, err := a.findLeader(ctx)
	if err != nil {
		return nil, err
	}
	return run(a, a.procs[leader].Spec.HTTPAddr())
}

// locker is a client with a session, which locks and unlocks keys.
type locker struct {
	*load.Conn
	host, id string
	buf      []byte
}

func dialLocker(address string, until time.Time) (load.Session, error) {
	s, err := load.DialSession(address, until)
	if err != nil {
		return nil, err
	}
	l := &locker{Conn: s.(*load.Conn), host: address}
	status, body, err := l.Do(load.AppendPut(nil, address, "/v1/session/create", []byte(`{"LockDelay":"0s"}`)))
	if err != nil {
		l.Close()
		return nil, err
	}
	var created struct{ ID string }
	if json.Unmarshal(body, &created) != nil || created.ID == "" {
		l.Close()
		return nil, fmt.Errorf("create a session: status %d: %s", status, body)
	}
	l.id = created.ID
	return l, nil
}

// Try locks a key and unlocks it.
func (l *locker) Try(key []byte) (problem string, end bool) {
	for _, verb := range []string{"?acquire=", "?release="} {
		l.buf = append(append(l.buf[:0], "PUT /v1/kv/"...), key...)
		l.buf = append(append(l.buf, verb...), l.id...)
		l.buf = append(append(l.buf, " HTTP/1.1\r\nHost: "...), l.host...)
		l.buf = append(l.buf, "\r\nContent-Length: 6\r\n\r\nholder"...)
		if problem, end = l.Conn.Try(l.buf); problem != "" || end {
			return problem, end
		}
		if string(l.Body()) != "true" {
			return verb[1:] + " returned " + string(l.Body()), false
		}
	}
	return "", false
}

func benchLocks(ctx context.Context, c Config) ([]Measurement, error) {
	return c.withThreeServers(ctx, "locks", func(a *agentSet, leader string) ([]Measurement, error) {
		m, err := a.measureLoop(ctx, c, load.Loop{Address: leader, Clients: lockClients, Dial: dialLocker, Request: func(buf []byte, client, n int) []byte {
			return append(buf, benchKey(client+n%16*lockClients)...)
		}})
		m.Scenario, m.Case = "locks: three servers, each client with its own keys", "acquire and release"
		c.logResult(m)
		return []Measurement{m}, err
	})
}

// txnOps is the number of operations of a transaction.
const txnOps = 16

func benchTransactions(ctx context.Context, c Config) ([]Measurement, error) {
	return c.withThreeServers(ctx, "txn", func(a *agentSet, leader string) ([]Measurement, error) {
		if err := c.writeKeys(ctx, leader, benchKeys); err != nil {
			return nil, err
		}
		var out []Measurement
		for _, verb := range []string{"set", "get"} {
			m, err := a.measureLoop(ctx, c, load.Loop{Address: leader, Clients: lockClients, Request: func(buf []byte, client, n int) []byte {
				return load.AppendPut(buf, leader, "/v1/txn", buildTxnBody(verb, client, n))
			}})
			if err != nil {
				return out, err
			}
			m.Scenario, m.Case = "txn: three servers, transactions of "+strconv.Itoa(txnOps)+" operations", verb
			c.logResult(m)
			out = append(out, m)
		}
		return out, nil
	})
}

// buildTxnBody returns the body of a transaction that writes or reads keys.
func buildTxnBody(verb string, client, n int) []byte {
	body := []byte{'['}
	for i := range txnOps {
		if i > 0 {
			body = append(body, ',')
		}
		body = fmt.Appendf(body, `{"KV":{"Verb":%q,"Key":%q`, verb, benchKey((client*7919+n*104729+i*31)%benchKeys))
		if verb == "set" {
			value := fmt.Appendf(nil, "%0*d", valueBytes, client<<32+n)
			body = append(body, `,"Value":"`...)
			body = append(base64.StdEncoding.AppendEncode(body, value), '"')
		}
		body = append(body, '}', '}')
	}
	return append(body, ']')
}

// Rate of writes, number of clients and TTL in the scenario expiry.
const (
	expiryRate    = 1000
	expiryClients = 20
	expiryTTL     = 2 * time.Second
)

// benchExpiry writes keys with a TTL at a fixed rate, so that they expire at the same rate, and measures how long after
// its expiry each is deleted.
func benchExpiry(ctx context.Context, c Config) ([]Measurement, error) {
	return c.withThreeServers(ctx, "expiry", func(a *agentSet, leader string) ([]Measurement, error) {
		total := int(c.Duration.Seconds() * expiryRate)
		results, err := a.watchExpirations(ctx, leader, total)
		if err != nil {
			return nil, err
		}
		before, err := a.totalCPUTime()
		if err != nil {
			return nil, err
		}
		if err := writeAtRate(ctx, leader, total); err != nil {
			return nil, err
		}
		var e expiryResult
		select {
		case e = <-results:
		case <-time.After(expiryTTL + 10*time.Second):
			return nil, fmt.Errorf("not all of the %d keys with a TTL of %v were deleted within 10 s of expiring", total, expiryTTL)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		after, err := a.totalCPUTime()
		if err = errors.Join(err, e.err); err != nil {
			return nil, err
		}
		slices.Sort(e.late)
		m := Measurement{
			Scenario: "expiry: three servers, keys with a TTL; latency is the time from expiry to deletion",
			Case:     "keys with a TTL of " + expiryTTL.String(), Clients: expiryClients,
			Rate: float64(len(e.late)) / e.took.Seconds(), Ops: len(e.late), Errors: e.early,
			P50: load.Percentile(e.late, 50), P99: load.Percentile(e.late, 99), CPU: (after - before) / time.Duration(total),
		}
		if e.early > 0 {
			m.Problem = "keys were deleted before they expired"
		}
		c.logResult(m)
		return []Measurement{m}, nil
	})
}

// expiryResult records when the keys with a TTL were deleted.
type expiryResult struct {
	late  []time.Duration // from each key's expiry to its deletion
	early int             // number of keys deleted before their expiry
	took  time.Duration   // from the first deletion to the last
	err   error
}

// watchExpirations watches the keys below "ttl/" until n have been deleted.
func (a *agentSet) watchExpirations(ctx context.Context, address string, n int) (<-chan expiryResult, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/v1/ctl/stream?topic=kv:ttl/", nil)
	if err != nil {
		return nil, err
	}
	resp, err := a.http.Do(req)
	if err != nil {
		return nil, err
	}
	frames := json.NewDecoder(resp.Body)
	type frame struct {
		Type, Key string
		Row       struct{ Expires int64 }
	}
	for f := (frame{}); f.Type != "ready"; {
		if err := frames.Decode(&f); err != nil {
			resp.Body.Close()
			return nil, fmt.Errorf("watch keys: %w", err)
		}
	}
	done := make(chan expiryResult, 1)
	go func() { // exits when the agents do
		defer resp.Body.Close()
		var out expiryResult
		var first time.Time
		expiresAt := map[string]time.Time{}
		for len(out.late)+out.early < n && out.err == nil {
			var f frame
			out.err = frames.Decode(&f)
			switch f.Type {
			case "put":
				expiresAt[f.Key] = time.UnixMilli(f.Row.Expires)
			case "del":
				late := time.Since(expiresAt[f.Key])
				if first.IsZero() {
					first = time.Now()
				}
				if late < 0 {
					out.early++
				} else {
					out.late = append(out.late, late)
				}
			}
		}
		out.took = time.Since(first)
		done <- out
	}()
	return done, nil
}

// writeAtRate writes n keys with a TTL.
func writeAtRate(ctx context.Context, address string, n int) error {
	began := time.Now()
	errs := make([]error, expiryClients)
	var writing sync.WaitGroup
	for client := range expiryClients {
		writing.Go(func() {
			c, err := load.Dial(address, 4096)
			if err != nil {
				errs[client] = err
				return
			}
			defer c.Close()
			var buf []byte
			for i := client; i < n; i += expiryClients {
				if !backoff.Sleep(ctx, time.Until(began.Add(time.Duration(i)*time.Second/expiryRate))) {
					errs[client] = ctx.Err()
					return
				}
				buf = load.AppendPutKey(buf[:0], address, "ttl/"+strconv.Itoa(i)+"?ttl="+expiryTTL.String(), client, i, valueBytes)
				if problem, _ := c.Try(buf); problem != "" {
					errs[client] = fmt.Errorf("write a key with a TTL: %s", problem)
					return
				}
			}
		})
	}
	writing.Wait()
	return errors.Join(errs...)
}
