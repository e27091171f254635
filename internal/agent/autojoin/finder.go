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
	// queryTimeout is the timeout of a query. Until then, the other addresses of a list wait.
	queryTimeout = 10 * time.Second
	// reuseTime is how long a response is reused, including errors. Joins begin with short pauses and a
	// new server queries twice a second, but providers refuse clients that query so often. A longer
	// time delays the joins of machines that start together.
	reuseTime = 5 * time.Second
	// maxShownBytes limits the part of an invalid address that is in the error.
	maxShownBytes = 100
)

// source is one provider.
type source interface {
	// addresses returns hosts with or without a port. An empty result is not an error.
	addresses(ctx context.Context, e joinspec.Entry) ([]string, error)
}

// Finder queries the provider of one entry. Any number of goroutines may use it.
type Finder struct {
	entry  joinspec.Entry
	source source
	turn   chan struct{} // size 1; contains a token while no query runs, which guards the fields below
	asked  time.Time
	found  []string
	err    error
}

// New returns a Finder. It sends no request.
func New(e joinspec.Entry) *Finder {
	f := &Finder{entry: e, source: sources()[e.Provider()], turn: make(chan struct{}, 1)}
	f.turn <- struct{}{}
	return f
}

// sources returns the implementation of each provider in package discover.
func sources() map[string]source {
	return map[string]source{
		"aws": aws{},
		"gce": gce{api: "https://compute.googleapis.com"},
		"azure": azure{
			login:    "https://login.microsoftonline.com",
			api:      "https://management.azure.com",
			metadata: "http://169.254.169.254",
		},
		"k8s":  kubernetes{account: "/var/run/secrets/kubernetes.io/serviceaccount"},
		"exec": program{},
	}
}

// Addresses returns the addresses of running machines, as host or host:port. IPv6 addresses with a
// port are in brackets. The result may contain this machine. Addresses blocks for up to 10 seconds
// or until ctx ends, and reuses a response for 5 seconds. It fails if the query fails or returns no
// machine. The slice is the caller's.
func (f *Finder) Addresses(ctx context.Context) ([]string, error) {
	select {
	case <-f.turn:
		defer func() { f.turn <- struct{}{} }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if !f.asked.IsZero() && time.Since(f.asked) < reuseTime {
		return slices.Clone(f.found), f.err
	}
	found, err := f.ask(ctx)
	if ctx.Err() != nil {
		return nil, ctx.Err() // not an error of the provider
	}
	f.asked, f.found, f.err = time.Now(), found, err
	return slices.Clone(found), err
}

func (f *Finder) ask(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	found, err := f.source.addresses(ctx, f.entry)
	switch {
	case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
		return nil, fmt.Errorf("no response within %v: %s", queryTimeout, f.reason(err))
	case err != nil:
		return nil, errors.New(f.reason(err))
	case len(found) == 0:
		return nil, errors.New("no running machine matches")
	}
	for _, a := range found {
		if host, _, err := netutil.SplitHostPort(a, 1); err != nil || !isHost(host) {
			shown := f.entry.RedactSecrets(a)
			if len(shown) > maxShownBytes {
				shown = shown[:maxShownBytes] + "…"
			}
			return nil, fmt.Errorf("the response contains %q, which is neither an IP address nor a host name with a dot", shown)
		}
	}
	return found, nil
}

// reason returns the text of an error on one line, without the secrets of the entry.
func (f *Finder) reason(err error) string {
	return strings.Join(strings.Fields(f.entry.RedactSecrets(err.Error())), " ")
}

// hostName matches a name with a dot. A program may print other words, such as an error. These must
// not reach a DNS server.
var hostName = lazyregexp.New(`^([A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?\.)+[A-Za-z]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?\.?$`)

// isHost reports whether a word is an IP address or looks like the name of a host.
func isHost(word string) bool {
	if _, err := netip.ParseAddr(word); err == nil {
		return true
	}
	return len(word) <= 254 && hostName().MatchString(word)
}
