package httpapi

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Option error messages that clients may match on; messages shared with other packages are in package failure.
const (
	textNamespaces = "Namespaces are a Consul Enterprise feature"
	textPartitions = "Partitions are a Consul Enterprise feature"
)

// optionParser holds the agent settings that affect option parsing.
type optionParser struct {
	useCache          bool
	discoveryMaxStale time.Duration
}

// parseOptions parses the query parameters and headers that are common to all resources, except the token. Errors are
// BadRequest with the exact text.
func (o optionParser) parseOptions(q url.Values, h http.Header, route *Route, discovery bool) (query.Options, error) {
	var opts query.Options
	if len(q) == 0 && len(h) == 0 && (!discovery || o.discoveryMaxStale == 0) {
		return opts, nil
	}
	if err := rejectEnterpriseOptions(q, h, route); err != nil {
		return opts, err
	}
	if opts.Datacenter = q.Get("datacenter"); opts.Datacenter == "" {
		opts.Datacenter = q.Get("dc")
	}
	if opts.Datacenter != "" && route.ignores(datacenterOption) {
		opts.Datacenter = ""
	}
	reads := route.Method == http.MethodGet || route.Reads
	if !reads && route.WhereOf == nil {
		return opts, nil
	}
	if err := o.parseConsistencyMode(q, discovery, &opts); err != nil && !route.ignores(consistencyOptions) {
		return opts, err
	}
	if !reads {
		return opts, nil
	}
	if err := parseCacheControl(h, &opts); err != nil && !route.ignores(cacheControlOption) {
		return opts, err
	}
	if err := parseBlockingParams(q, &opts); err != nil && !route.ignores(blockingOptions) {
		return opts, err
	}
	return opts, nil
}

// ValidateReadOptions fails with BadRequest if the query parameters for reads, such as wait, are invalid. The engine
// does not check them for a write, but Consul does on a few routes.
func (r *Request) ValidateReadOptions() error {
	if len(r.Query) == 0 {
		return nil
	}
	var opts query.Options
	return cmp.Or(optionParser{useCache: true}.parseConsistencyMode(r.Query, false, &opts), parseBlockingParams(r.Query, &opts))
}

// queryForForwarding returns the raw query string that conveys opts to another agent, including values added by this
// agent's configuration.
func (o optionParser) queryForForwarding(raw string, q url.Values, opts query.Options) string {
	stale := o.discoveryMaxStale > 0 && opts.Mode == query.Stale && opts.MaxStale == o.discoveryMaxStale && !q.Has("stale")
	if !stale && !q.Has(TranslateOutsideParam) {
		return raw
	}
	more := url.Values{}
	maps.Copy(more, q)
	if stale {
		more.Set("max_stale", opts.MaxStale.String())
	}
	return more.Encode()
}

// rejectEnterpriseOptions rejects namespaces and partitions other than "default", which is the only one, on the routes
// that support them in Consul.
func rejectEnterpriseOptions(q url.Values, h http.Header, route *Route) error {
	for _, c := range []struct {
		option              optionSet
		param, header, text string
	}{
		{namespaceOption, "ns", "X-Consul-Namespace", textNamespaces},
		{partitionOption, "partition", "X-Consul-Partition", textPartitions},
	} {
		if len(q) > 0 {
			if v := q.Get(c.param); v != "" && v != "default" && !route.ignores(c.option) {
				return failure.New(failure.BadRequest, fmt.Sprintf("Invalid query parameter: %q - %s", c.param, c.text))
			}
		}
		if v := firstHeaderValue(h, c.header); v != "" && v != "default" && !route.ignores(c.option) {
			return failure.New(failure.BadRequest, fmt.Sprintf("Invalid header: %q - %s", c.header, c.text))
		}
	}
	return nil
}

// firstHeaderValue returns the first value of a header. key must be canonical.
func firstHeaderValue(h http.Header, key string) string {
	if v := h[key]; len(v) > 0 {
		return v[0]
	}
	return ""
}

func (o optionParser) parseConsistencyMode(q url.Values, discovery bool, opts *query.Options) error {
	stale, consistent := q.Has("stale"), q.Has("consistent")
	cached := q.Has("cached") && o.useCache
	explicit := stale || consistent || cached || q.Has("leader")
	if v := q.Get("max_stale"); v != "" {
		d, err := time.ParseDuration(v)
		if err != nil {
			return failure.New(failure.BadRequest, fmt.Sprintf("Invalid max_stale value %q", v))
		}
		if d > 0 {
			stale, explicit, opts.MaxStale = true, true, d
		}
	}
	if !explicit && discovery && o.discoveryMaxStale > 0 {
		stale, opts.MaxStale = true, o.discoveryMaxStale
	}
	switch {
	case stale && consistent:
		return failure.New(failure.BadRequest, failure.TextStaleConsistent)
	case cached && consistent:
		return failure.New(failure.BadRequest, failure.TextCachedConsistent)
	case stale:
		opts.Mode = query.Stale
	case consistent:
		opts.Mode = query.Consistent
	}
	opts.Cached = cached
	return nil
}

func parseBlockingParams(q url.Values, opts *query.Options) error {
	if v := q.Get("wait"); v != "" {
		d, err := time.ParseDuration(v)
		if err != nil {
			return failure.New(failure.BadRequest, failure.TextInvalidWait)
		}
		opts.MaxWait = max(d, 0)
	}
	if v := q.Get("index"); v != "" {
		n, err := strconv.ParseUint(v, 10, 64)
		if err != nil {
			return failure.New(failure.BadRequest, failure.TextInvalidIndex)
		}
		opts.MinIndex = n
	}
	return nil
}

// parseCacheControl parses the directives that restrict a cached response. Others, such as a
// browser's no-cache, are ignored.
func parseCacheControl(h http.Header, opts *query.Options) error {
	v := firstHeaderValue(h, "Cache-Control")
	if v == "" {
		return nil
	}
	for directive := range strings.SplitSeq(v, ",") {
		switch name, value, hasValue := strings.Cut(strings.ToLower(strings.TrimSpace(directive)), "="); {
		case name == "must-revalidate":
			opts.MustRevalidate = true
		case hasValue && (name == "max-age" || name == "stale-if-error"):
			n, err := strconv.ParseInt(value, 10, 64)
			if err != nil {
				return failure.New(failure.BadRequest, "Invalid Cache-Control header.")
			}
			age := time.Duration(min(max(n, 0), math.MaxInt32)) * time.Second
			if name == "stale-if-error" {
				opts.StaleIfError = age
				continue
			}
			opts.MaxAge = age
			opts.MustRevalidate = opts.MustRevalidate || n == 0
		}
	}
	return nil
}
