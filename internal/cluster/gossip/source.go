package gossip

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
)

// maxFound limits the addresses of one source for an attempt. One alive member is enough, and each
// address costs a connection.
const maxFound = 1000

// Source finds addresses to join, for example those of machines at a cloud provider.
type Source struct {
	// Name replaces the address in logs and reports. It contains no secret.
	Name string
	// Addresses returns addresses in the form of [Pool.Join]. It is called before each attempt, by
	// several goroutines, and returns when its context ends.
	Addresses func(ctx context.Context) ([]string, error)
}

// askSources asks all sources at once, and returns their addresses in the order of the sources. A
// failed source counts as an address that does not answer. If a source returns more than maxFound,
// each call selects others at random, because any of them may be alive.
func askSources(ctx context.Context, log *slog.Logger, sources []Source) (found []string, failures []AddressError) {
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
		if n := len(each[i]); n > maxFound {
			log.Warn("too many addresses, trying some of them", "source", s.Name, "found", n, "tried", maxFound)
			each[i] = sample(each[i], maxFound)
		}
	}
	return slices.Concat(each...), failures
}

// sample returns all addresses, or n of them at random if there are more.
func sample(addrs []string, n int) []string {
	if len(addrs) <= n {
		return addrs
	}
	some := slices.Clone(addrs)
	rand.Shuffle(len(some), func(a, b int) { some[a], some[b] = some[b], some[a] })
	return some[:n]
}
