package agentapi

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

const (
	// Default and maximum duration of a profile or trace, which is kept in memory.
	defaultProfileDuration = 30 * time.Second
	defaultTraceDuration   = time.Second
	maxProfileDuration     = 10 * time.Minute
)

func (a *API) profileRoutes() []httpapi.Route {
	const root = "/debug/pprof/"
	return []httpapi.Route{
		{Method: http.MethodGet, Pattern: root + "cmdline", Handle: a.requireDebugAccess(handleGetCommandLine)},
		{Method: http.MethodGet, Pattern: root + "profile", Handle: a.requireDebugAccess(handleGetCPUProfile)},
		{Method: http.MethodGet, Pattern: root + "trace", Handle: a.requireDebugAccess(handleGetExecutionTrace)},
		{Method: http.MethodGet, Pattern: root + "symbol", Handle: a.requireDebugAccess(handleResolveSymbols)},
		{Method: http.MethodPost, Pattern: root + "symbol", RawBody: true, Handle: a.requireDebugAccess(handleResolveSymbols)},
		{Method: http.MethodGet, Pattern: root + "{name}", Handle: a.requireDebugAccess(handleGetNamedProfile)},
	}
}

// requireDebugAccess allows requests only while profiling is enabled, and only with operator:read.
func (a *API) requireDebugAccess(h httpapi.Handler) httpapi.Handler {
	return func(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
		if a.EnableDebug == nil || !a.EnableDebug() {
			return nil, failure.New(failure.NotFound, "profiling is disabled; set enable_debug to true and reload the agent")
		}
		if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Operator, "", authz.Read); err != nil {
			return nil, err
		}
		return h(ctx, r)
	}
}

// attachmentResponse returns a response with a binary file.
func attachmentResponse(name string, body []byte) *httpapi.Response {
	return &httpapi.Response{ContentType: "application/octet-stream", Raw: body, Header: http.Header{
		"Content-Disposition":    {fmt.Sprintf("attachment; filename=%q", name)},
		"X-Content-Type-Options": {"nosniff"},
	}}
}

func handleGetCommandLine(context.Context, *httpapi.Request) (*httpapi.Response, error) {
	return &httpapi.Response{ContentType: plainText, Raw: []byte(strings.Join(os.Args, "\x00"))}, nil
}

func handleGetCPUProfile(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	d, err := parseSecondsParam(r, defaultProfileDuration)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	if err := pprof.StartCPUProfile(&out); err != nil {
		return nil, failure.Newf(failure.Invalid, "Could not enable CPU profiling: %w", err)
	}
	err = sleepContext(ctx, d)
	pprof.StopCPUProfile()
	if err != nil {
		return nil, err
	}
	return attachmentResponse("profile", out.Bytes()), nil
}

func handleGetExecutionTrace(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	d, err := parseSecondsParam(r, defaultTraceDuration)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	if err := trace.Start(&out); err != nil {
		return nil, failure.Newf(failure.Invalid, "Could not enable tracing: %w", err)
	}
	err = sleepContext(ctx, d)
	trace.Stop()
	if err != nil {
		return nil, err
	}
	return attachmentResponse("trace", out.Bytes()), nil
}

// parseSecondsParam returns the value of ?seconds, which may have a fraction.
func parseSecondsParam(r *httpapi.Request, fallback time.Duration) (time.Duration, error) {
	if !r.Has("seconds") {
		return fallback, nil
	}
	s, err := strconv.ParseFloat(r.Query.Get("seconds"), 64)
	if err != nil || !(s > 0 && s <= maxProfileDuration.Seconds()) {
		return 0, failure.Newf(failure.BadRequest, "Invalid value for ?seconds: must be greater than 0 and at most %v", maxProfileDuration.Seconds())
	}
	return time.Duration(s * float64(time.Second)), nil
}

func sleepContext(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// handleResolveSymbols returns the names of the functions at the requested addresses, in the format of the pprof
// tool.
func handleResolveSymbols(_ context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	addrs := string(r.Body)
	if r.Method == http.MethodGet {
		for key := range r.Query { // "0x1+0x2" is one key with a space in it
			addrs += key + " "
		}
	}
	out := []byte("num_symbols: 1\n") // any number but 0 means that symbols are available
	for _, word := range strings.FieldsFunc(addrs, func(c rune) bool { return c == '+' || c == ' ' }) {
		pc, err := strconv.ParseUint(word, 0, 64)
		if err != nil {
			continue
		}
		if f := runtime.FuncForPC(uintptr(pc)); f != nil {
			out = fmt.Appendf(out, "%#x %s\n", pc, f.Name())
		}
	}
	return &httpapi.Response{ContentType: plainText, Raw: out}, nil
}

// handleGetNamedProfile returns a profile of the Go runtime or, without a name, the list of all profiles.
func handleGetNamedProfile(_ context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	name := r.PathValue("name")
	if name == "" {
		return profileIndexResponse(), nil
	}
	p := pprof.Lookup(name)
	switch {
	case p == nil:
		return nil, failure.Newf(failure.NotFound, "Unknown profile %q", name)
	case r.Has("seconds"):
		return nil, failure.New(failure.BadRequest, "?seconds is only supported by /debug/pprof/profile and /debug/pprof/trace")
	}
	debug, _ := strconv.Atoi(r.Query.Get("debug")) // invalid values are 0, as in net/http/pprof
	if name == "heap" && r.Query.Get("gc") == "1" {
		runtime.GC()
	}
	var out bytes.Buffer
	if err := p.WriteTo(&out, debug); err != nil {
		return nil, fmt.Errorf("write profile %s: %w", name, err)
	}
	if debug != 0 {
		return &httpapi.Response{ContentType: plainText, Raw: out.Bytes()}, nil
	}
	return attachmentResponse(name, out.Bytes()), nil
}

func profileIndexResponse() *httpapi.Response {
	profiles := pprof.Profiles()
	slices.SortFunc(profiles, func(a, b *pprof.Profile) int { return cmp.Compare(a.Name(), b.Name()) })
	var out []byte
	for _, p := range profiles {
		out = fmt.Appendf(out, "%s\t%d\n", p.Name(), p.Count())
	}
	out = append(out, "cmdline\nprofile\nsymbol\ntrace\n"...)
	return &httpapi.Response{ContentType: plainText, Raw: out}
}
