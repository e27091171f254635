package gossip

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
)

// maxAddrsPerSource limits the addresses of one source for an attempt. One alive member is enough, and each
// address costs a connection.
const maxAddrsPerSource = 1000

// Source discovers addresses to join, for example those of hosts at a cloud provider.
type Source struct {
	// Name replaces the address in logs and reports. It contains no secret.
	Name string
	// Addresses returns addresses in the format of [Pool.Join]. It is called before each attempt, possibly
	// concurrently, and returns when its context is done.
	Addresses func(ctx context.Context) ([]string, error)
}

// discoverJoinAddrs queries all sources concurrently, and returns their addresses in source order. A failed source
// counts as an address that does not respond. If a source returns more than maxAddrsPerSource, each call takes a new
// random sample, because any of them may be alive.
func discoverJoinAddrs(ctx context.Context, log *slog.Logger, sources []Source) (found []string, failures []AddressError) {
	var (
		wg   sync.WaitGroup
		each = make([][]string, len(sources))
		errs = make([]error, len(sources))
	)
	for i, s := range sources {
		wg.Go(func() { each[i], errs[i] = s.Addresses(ctx) })
	}
	wg.Wait()
	for i, s := range sources {
		if errs[i] != nil {
			failures = append(failures, AddressError{Addr: s.Name, Err: errs[i]})
		}
		if n := len(each[i]); n > maxAddrsPerSource {
			log.Warn("discovered too many addresses, trying a random sample", "source", s.Name, "found", n, "tried", maxAddrsPerSource)
			each[i] = sampleAddrs(each[i], maxAddrsPerSource)
		}
	}
	return slices.Concat(each...), failures
}

// sampleAddrs returns all addresses, or n of them at random if there are more.
func sampleAddrs(addrs []string, n int) []string {
	if len(addrs) <= n {
		return addrs
	}
	some := slices.Clone(addrs)
	rand.Shuffle(len(some), func(a, b int) { some[a], some[b] = some[b], some[a] })
	return some[:n]
}
