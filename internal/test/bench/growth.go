package bench

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/test/bench/load"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// growthClients is the number of clients that read and write in the scenario "growth".
const growthClients = 64

// population describes a state of many objects of one type. Objects are numbered from 0.
type population struct {
	name  string
	sizes []int
	// requests is the number of write calls, counted from 0, that create one object.
	requests int
	// write appends a request that creates one item of an object, or changes it if version is new.
	write func(buf []byte, address string, item, version int) []byte
	read  func(object int) string // the path of one object
	list  string                  // the path of all objects
}

func (c Config) growthPopulations() []population {
	const instances, perNode = 3, 10
	return []population{{
		name:     "keys",
		sizes:    []int{max(1, c.Keys/100), max(1, c.Keys/10), c.Keys, 10 * c.Keys},
		requests: 1,
		write: func(buf []byte, address string, key, version int) []byte {
			return load.AppendPutKey(buf, address, benchKey(key), 0, version, valueBytes)
		},
		read: func(key int) string { return "/v1/kv/" + benchKey(key) },
		list: "/v1/kv/bench/?recurse",
	}, {
		name:     "services",
		sizes:    []int{max(1, c.Services/10), c.Services, 10 * c.Services},
		requests: instances,
		write: func(buf []byte, address string, instance, version int) []byte {
			node := instance / perNode
			return load.AppendPut(buf, address, "/v1/catalog/register", fmt.Appendf(nil,
				`{"Node":"node%d","Address":"10.9.%d.%d","Service":{"ID":"i%[4]d","Service":"svc%[5]d","Port":8000,"Meta":{"version":"%[6]d"}},`+
					`"Check":{"CheckID":"service:i%[4]d","Name":"port","Status":"passing","ServiceID":"i%[4]d"}}`,
				node, node/250, 1+node%250, instance, instance/instances, version))
		},
		read: func(service int) string { return "/v1/health/service/svc" + strconv.Itoa(service) },
		list: "/v1/catalog/services",
	}}
}

// benchGrowth measures the same operations at one server with states of several sizes.
func benchGrowth(ctx context.Context, c Config) ([]Measurement, error) {
	var out []Measurement
	for _, p := range c.growthPopulations() {
		for _, size := range p.sizes {
			rows, err := c.measureAtSize(ctx, p, size)
			if err != nil {
				return out, fmt.Errorf("%d %s: %w", size, p.name, err)
			}
			for _, m := range rows {
				m.Scenario, m.Size = fmt.Sprintf("growth: single server with %d %s", size, p.name), size
				out = append(out, m)
			}
			fmt.Fprintf(c.Log, "measured %d %s\n", size, p.name)
		}
	}
	return out, nil
}

func (c Config) measureAtSize(ctx context.Context, p population, size int) ([]Measurement, error) {
	server, err := c.startSingleAgent(ctx, "growth", false, nil)
	if err != nil {
		return nil, err
	}
	a, address, requests := c.singleAgentSet(server), server.Spec.HTTPAddr(), size*p.requests
	defer a.close()
	a.http.Transport = &http.Transport{DisableCompression: true, DisableKeepAlives: true}
	if err := sendAll(ctx, load.DialSession, address, requests, func(buf []byte, n int) []byte { return p.write(buf, address, n, 0) }); err != nil {
		return nil, err
	}
	backoff.Sleep(ctx, c.Duration) // the server returns unused memory
	u, err := server.Usage()
	if err != nil {
		return nil, err
	}
	read, err := a.measureLoop(ctx, c, load.Loop{Address: address, Clients: growthClients, Request: func(buf []byte, client, n int) []byte {
		return load.AppendGet(buf, address, p.read(objectForRequest(client, n, size)))
	}})
	if err != nil {
		return nil, err
	}
	write, err := a.measureLoop(ctx, c, load.Loop{Address: address, Clients: growthClients, Request: func(buf []byte, client, n int) []byte {
		return p.write(buf, address, objectForRequest(client, n, requests), 1+client+n*growthClients)
	}})
	if err != nil {
		return nil, err
	}
	read.Case, write.Case = "read", "write"
	list, snapshot, restart := Measurement{Case: "list"}, Measurement{Case: "snapshot"}, Measurement{Case: "restart"}
	download := func(m *Measurement, path string) error {
		began := time.Now()
		err := a.streamRequest(ctx, http.MethodGet, "http://"+address+path, nil, io.Discard)
		m.Times = append(m.Times, time.Since(began))
		return err
	}
	// The restarts are first, so that they replay the writes above. Each list is then the first of its process, and so
	// not from a cache.
	for range c.Trials {
		a.procs[0].Kill()
		restarted, took, err := timedStart(ctx, c.Kind, server.Spec)
		if err != nil {
			return nil, err
		}
		a.procs[0], restart.Times = restarted, append(restart.Times, took)
		if err := download(&list, p.list); err != nil {
			return nil, err
		}
	}
	for range c.Trials {
		if err := download(&snapshot, "/v1/snapshot"); err != nil {
			return nil, err
		}
	}
	return []Measurement{read, write, list, snapshot, restart, {Case: "memory", Bytes: u.RSS}}, nil
}
