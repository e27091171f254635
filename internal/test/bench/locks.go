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

// threeServers starts three servers, runs a scenario against their leader, and stops them.
func (c Config) threeServers(ctx context.Context, name string, run func(a *agents, leader string) ([]Measurement, error)) ([]Measurement, error) {
	dir, err := c.dir(name)
	if err != nil {
		return nil, err
	}
	a, err := c.startAgents(ctx, dir, 0, map[string]any{"limits": map[string]any{"http_max_conns_per_client": 1000}})
	if err != nil {
		return nil, err
	}
	defer a.close()
	leader, _, err := a.leader(ctx)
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
	status, body, err := l.Do(load.Put(nil, address, "/v1/session/create", []byte(`{"LockDelay":"0s"}`)))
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
			return verb[1:] + " was answered with " + string(l.Body()), false
		}
	}
	return "", false
}

func locks(ctx context.Context, c Config) ([]Measurement, error) {
	return c.threeServers(ctx, "locks", func(a *agents, leader string) ([]Measurement, error) {
		m, err := a.loop(ctx, c, load.Loop{Address: leader, Clients: lockClients, Dial: dialLocker, Request: func(buf []byte, client, n int) []byte {
			return append(buf, benchKey(client+n%16*lockClients)...)
		}})
		m.Scenario, m.Case = "locks: three servers, each client with its own keys", "acquire and release"
		c.log(m)
		return []Measurement{m}, err
	})
}

// txnOps is the number of operations of a transaction.
const txnOps = 16

func transactions(ctx context.Context, c Config) ([]Measurement, error) {
	return c.threeServers(ctx, "txn", func(a *agents, leader string) ([]Measurement, error) {
		if err := c.fill(ctx, leader, benchKeys); err != nil {
			return nil, err
		}
		var out []Measurement
		for _, verb := range []string{"set", "get"} {
			m, err := a.loop(ctx, c, load.Loop{Address: leader, Clients: lockClients, Request: func(buf []byte, client, n int) []byte {
				return load.Put(buf, leader, "/v1/txn", transaction(verb, client, n))
			}})
			if err != nil {
				return out, err
			}
			m.Scenario, m.Case = "txn: three servers, transactions of "+strconv.Itoa(txnOps)+" operations", verb
			c.log(m)
			out = append(out, m)
		}
		return out, nil
	})
}

// transaction returns the body of a transaction that writes or reads keys.
func transaction(verb string, client, n int) []byte {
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

// expiry writes keys with a TTL at a fixed rate, so that they expire at the same rate, and measures how long
// after its time each is deleted.
func expiry(ctx context.Context, c Config) ([]Measurement, error) {
	return c.threeServers(ctx, "expiry", func(a *agents, leader string) ([]Measurement, error) {
		total := int(c.Duration.Seconds() * expiryRate)
		ends, err := a.follow(ctx, leader, total)
		if err != nil {
			return nil, err
		}
		before, err := a.cpu()
		if err != nil {
			return nil, err
		}
		if err := writeAtRate(ctx, leader, total); err != nil {
			return nil, err
		}
		var e expired
		select {
		case e = <-ends:
		case <-time.After(expiryTTL + 10*time.Second):
			return nil, fmt.Errorf("%d keys with a TTL of %v have not all expired 10 s later", total, expiryTTL)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		after, err := a.cpu()
		if err = errors.Join(err, e.err); err != nil {
			return nil, err
		}
		slices.Sort(e.late)
		m := Measurement{
			Scenario: "expiry: three servers, keys with a TTL; latency is the time from their end to their deletion",
			Case:     "keys with a TTL of " + expiryTTL.String(), Clients: expiryClients,
			Rate: float64(len(e.late)) / e.took.Seconds(), Ops: len(e.late), Errors: e.early,
			P50: load.Percentile(e.late, 50), P99: load.Percentile(e.late, 99), CPU: (after - before) / time.Duration(total),
		}
		if e.early > 0 {
			m.Problem = "keys were deleted before their time"
		}
		c.log(m)
		return []Measurement{m}, nil
	})
}

// expired is what became of the keys with a TTL.
type expired struct {
	late  []time.Duration // from the end of each key to its deletion
	early int             // number of keys that were deleted before
	took  time.Duration   // from the first deletion to the last
	err   error
}

// follow reads the changes of the keys below "ttl/" until n were deleted.
func (a *agents) follow(ctx context.Context, address string, n int) (<-chan expired, error) {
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
			return nil, fmt.Errorf("follow keys: %w", err)
		}
	}
	done := make(chan expired, 1)
	go func() { // ends with the agents
		defer resp.Body.Close()
		var out expired
		var first time.Time
		ends := map[string]time.Time{}
		for len(out.late)+out.early < n && out.err == nil {
			var f frame
			out.err = frames.Decode(&f)
			switch f.Type {
			case "put":
				ends[f.Key] = time.UnixMilli(f.Row.Expires)
			case "del":
				late := time.Since(ends[f.Key])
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
				buf = load.PutKey(buf[:0], address, "ttl/"+strconv.Itoa(i)+"?ttl="+expiryTTL.String(), client, i, valueBytes)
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
