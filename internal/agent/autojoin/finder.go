package autojoin

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/config/joinspec"
	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
	"github.com/ctl-sh/ctl/internal/util/netutil"
)

const (
	// queryTimeout bounds a query, which delays the other addresses in the join list.
	queryTimeout = 10 * time.Second
	// cacheTTL is how long results and errors are cached. Joins retry with a short backoff at first and a new server
	// queries twice a second, but providers throttle such clients. A longer TTL delays the joins of hosts that start
	// together.
	cacheTTL = 5 * time.Second
	// maxShownBytes limits how much of an invalid address is included in an error.
	maxShownBytes = 100
)

// provider is a source of addresses to join.
type provider interface {
	// listAddresses returns hosts with or without a port. An empty result is not an error.
	listAddresses(ctx context.Context, e joinspec.Entry) ([]string, error)
}

// Finder queries the provider of one entry. It is safe for concurrent use.
type Finder struct {
	entry     joinspec.Entry
	provider  provider
	sem       chan struct{} // capacity 1; holds a token while no query runs, and guards the fields below
	queriedAt time.Time
	addrs     []string
	err       error
}

// New returns a Finder. It sends no request.
func New(e joinspec.Entry) *Finder {
	f := &Finder{entry: e, provider: providersByName()[e.Provider()], sem: make(chan struct{}, 1)}
	f.sem <- struct{}{}
	return f
}

// providersByName returns the implementation of each provider in package joinspec.
func providersByName() map[string]provider {
	return map[string]provider{
		"aws": awsProvider{},
		"gce": gceProvider{apiURL: "https://compute.googleapis.com"},
		"azure": azureProvider{
			loginURL:    "https://login.microsoftonline.com",
			apiURL:      "https://management.azure.com",
			metadataURL: "http://169.254.169.254",
		},
		"k8s":  k8sProvider{serviceAccountDir: "/var/run/secrets/kubernetes.io/serviceaccount"},
		"exec": execProvider{},
	}
}

// Addresses returns the addresses of running hosts, as host or host:port. IPv6 addresses with a port are in brackets.
// The result may include the local host. Addresses blocks for up to 10 seconds or until ctx is done, and caches its
// result for 5 seconds. It fails if the query fails or finds no host. The caller owns the slice.
func (f *Finder) Addresses(ctx context.Context) ([]string, error) {
	select {
	case <-f.sem:
		defer func() { f.sem <- struct{}{} }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if !f.queriedAt.IsZero() && time.Since(f.queriedAt) < cacheTTL {
		return slices.Clone(f.addrs), f.err
	}
	found, err := f.queryProvider(ctx)
	if ctx.Err() != nil {
		return nil, ctx.Err() // not a provider error
	}
	f.queriedAt, f.addrs, f.err = time.Now(), found, err
	return slices.Clone(found), err
}

func (f *Finder) queryProvider(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	found, err := f.provider.listAddresses(ctx, f.entry)
	switch {
	case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
		return nil, fmt.Errorf("no response within %v: %s", queryTimeout, f.redactError(err))
	case err != nil:
		return nil, errors.New(f.redactError(err))
	case len(found) == 0:
		return nil, errors.New("no matching running instances found")
	}
	for _, a := range found {
		if host, _, err := netutil.SplitHostPort(a, 1); err != nil || !isIPOrDottedName(host) {
			shown := f.entry.RedactSecrets(a)
			if len(shown) > maxShownBytes {
				shown = shown[:maxShownBytes] + "…"
			}
			return nil, fmt.Errorf("invalid address %q in the response: expected an IP address or a hostname containing a dot", shown)
		}
	}
	return found, nil
}

// redactError returns the error message on one line, without the entry's secrets.
func (f *Finder) redactError(err error) string {
	return strings.Join(strings.Fields(f.entry.RedactSecrets(err.Error())), " ")
}

// hostNamePattern matches a name with a dot. A command may print other words, such as an error message, which must not
// reach a DNS server.
var hostNamePattern = lazyregexp.New(`^([A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?\.)+[A-Za-z]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?\.?$`)

// isIPOrDottedName reports whether word is an IP address or looks like a host name.
func isIPOrDottedName(word string) bool {
	if _, err := netip.ParseAddr(word); err == nil {
		return true
	}
	return len(word) <= 254 && hostNamePattern().MatchString(word)
}
