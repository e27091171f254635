// Package agentconn connects commands to an agent: it resolves the settings from flags, environment variables and
// contexts, and sends requests with Consul's official Go client or with package client.
//
// It defines no commands and prints nothing. Invariants: every setting keeps its source, so that errors and `ctl config
// explain` can name it; a read-only context rejects writes before a request is sent; a request that may have arrived is
// retried only if it is a read; the token is never sent to a client agent at an address that the cluster reports.
package agentconn

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli/contextfile"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/pflag"
)

// Environment contains the dependencies of connections.
type Environment struct {
	// Streams are the process's standard streams, on which a token command may prompt.
	Streams *iostreams.Streams
	// LookupEnv reads the environment.
	LookupEnv func(name string) (string, bool)
	// Dial opens connections to agents that are not addressed by a socket path; nil uses the
	// network.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// CompletionTimeout is the timeout for queries to the agent during a completion; zero means 300
	// ms.
	CompletionTimeout time.Duration
	// NoPrompt skips token commands, which may prompt; the token is then empty.
	NoPrompt bool
	// OnOpen is called with each connection whose settings are about to be resolved; it may be nil.
	OnOpen func(*Conn)
}

// New returns a connection configured by flags (see AddFlags), the environment and the operator's contexts. The
// settings are not read yet.
func New(env Environment, flags *pflag.FlagSet) *Conn { return &Conn{env: env, flags: flags} }

// NewForContext returns a connection to the named context, as for a command with --context and no other flag.
func NewForContext(env Environment, name string) *Conn {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.String(ContextFlag, name, "")
	return New(env, flags)
}

// Conn is a command's connection to an agent: its flags and, after Client was called, the HTTP
// client made from them.
type Conn struct {
	env   Environment
	flags *pflag.FlagSet

	// The following fields are set by Client.

	settings    *resolvedSettings
	agents      *agentPool
	http        *http.Client
	client      *api.Client
	tokenSource string
	secrets     []string
	options     api.QueryOptions
	tracker     *responseTracker
}

// AddFlags adds the connection flags to flags: those for the agent itself or, if serverQueryFlags is true, those that
// apply only to queries handled by servers.
func AddFlags(flags *pflag.FlagSet, serverQueryFlags bool) {
	for _, s := range Settings() {
		switch {
		case s.NoFlag || s.Server != serverQueryFlags:
			continue
		case s.Bool:
			flags.Bool(s.Name, false, s.Usage)
		default:
			flags.String(s.Name, "", s.Usage)
		}
		flags.Lookup(s.Name).Hidden = s.Hidden
	}
}

// Client returns the HTTP client. It does not connect yet. It fails if a setting is invalid or a
// file that a setting names cannot be read; the error can be shown to the operator as it is.
func (c *Conn) Client() (*api.Client, error) {
	client, err := c.initClient()
	if err != nil {
		return nil, fmt.Errorf("Error connecting to the agent: %w", err)
	}
	return client, nil
}

func (c *Conn) initClient() (*api.Client, error) {
	if c.env.OnOpen != nil {
		c.env.OnOpen(c)
	}
	context, err := selectContext(c.flags, c.env.LookupEnv)
	if err != nil {
		return nil, err
	}
	c.settings = readSettings(c.flags, c.env.LookupEnv, context)
	if c.agents, err = c.newConfiguredAgentPool(); err != nil {
		return nil, err
	}
	token, err := c.resolveToken()
	if err != nil {
		return nil, err
	}
	c.secrets = nil
	if token != "" {
		c.secrets = append(c.secrets, token)
	}
	if auth := c.settings.basicAuth(); auth != nil && auth.Password != "" {
		c.secrets = append(c.secrets, auth.Password)
	}
	stale, err := c.settings.getBool("stale")
	if err != nil {
		return nil, err
	}
	c.options = api.QueryOptions{Datacenter: c.settings.getString("datacenter"), AllowStale: stale}
	if c.tracker == nil { // the clients of earlier calls keep recording into it
		c.tracker = &responseTracker{kindByError: map[api.StatusError]failure.Kind{}}
	}
	c.http = &http.Client{Transport: &roundTripper{agents: c.agents, token: token, readOnlyErr: c.ReadOnlyError(), tracker: c.tracker}}
	c.client, err = api.NewClient(&api.Config{
		Address:    c.agents.baseURL(),
		HttpClient: c.http,
		HttpAuth:   c.settings.basicAuth(),
		Namespace:  c.settings.getString("namespace"),
		Partition:  c.settings.getString("partition"),
		// The official client reads CONSUL_HTTP_TOKEN and similar variables itself, and prefers
		// them in some combinations. A token that no variable can contain prevents this;
		// roundTripper replaces it by the right one.
		Token: "\x00",
	})
	return c.client, err
}

// ReadOnlyError returns the error for changes in a read-only context, or nil if changes are allowed.
func (c *Conn) ReadOnlyError() error {
	if context := c.settings.activeContext(); context == nil || !context.ReadOnly {
		return nil
	}
	return failure.Newf(failure.PermissionDenied, "Context %s is read-only and this command makes changes, so no request was "+
		"sent. Choose another context with --context, or make this one writable with `ctl context add -replace`", c.settings.context.name)
}

// Address returns the address of the agent used last. Client must have been called.
func (c *Conn) Address() string { return c.agents.currentAddress() }

// Context returns the context in use with its name, or nil for none.
func (c *Conn) Context() (context *contextfile.Context, name string) {
	if context = c.settings.activeContext(); context != nil {
		name = c.settings.context.name
	}
	return context, name
}

// API returns the client for routes and parameters that the official client lacks. It reports a failed response as the
// official client does. Client must have been called.
func (c *Conn) API() *client.HTTPClient { return client.NewHTTP(c.Transport(), consulErrors) }

var consulErrors = client.ErrorFormat{Status: client.ConsulStatusError}

// Transport returns the transport for agent components that run inside a command. Client must have been called.
func (c *Conn) Transport() client.SendFunc {
	return func(ctx context.Context, method, path string, query url.Values, body []byte) (*http.Response, error) {
		path, err := url.PathUnescape(path)
		if err != nil {
			return nil, err
		}
		return c.Do(ctx, method, path, query, body)
	}
}

// LocalTransport is like Transport but ignores the datacenter and stale settings.
func (c *Conn) LocalTransport() client.SendFunc {
	local := *c
	local.options = api.QueryOptions{}
	return local.Transport()
}

// Do sends a request for path, which is not percent-encoded, with query and the parameters of the settings. A token or
// datacenter in query takes precedence. It returns the response whatever its status. Client must have been called.
func (c *Conn) Do(ctx context.Context, method, path string, query url.Values, body []byte) (*http.Response, error) {
	params := url.Values{}
	maps.Copy(params, query)
	for name, value := range map[string]string{
		"dc":        cmp.Or(query.Get("dc"), c.options.Datacenter),
		"ns":        c.settings.getString("namespace"),
		"partition": c.settings.getString("partition"),
	} {
		if value != "" {
			params.Set(name, value)
		}
	}
	if c.options.AllowStale {
		params.Set("stale", "")
	}
	t := *c.http.Transport.(*roundTripper)
	t.token, t.auth = cmp.Or(query.Get("token"), t.token), c.settings.basicAuth()
	endpoint := client.Endpoint{URL: c.agents.baseURL(), HTTP: &http.Client{Transport: &t}}
	return endpoint.Send(ctx, method, client.EscapePath(path), params, body)
}

// ReadOptions converts the options of a read for [Conn.API], and adds the route's own parameters.
func ReadOptions(q *api.QueryOptions, query url.Values) client.Options {
	return client.Options{
		Datacenter: q.Datacenter,
		Stale:      q.AllowStale,
		Index:      q.WaitIndex,
		Wait:       q.WaitTime,
		Query:      query,
	}
}

// QueryJSON sends a GET request for path with q and the parameters of the settings, and decodes the
// response into v. It is for endpoints for which the official client has no method, or none that
// returns the index. Client must have been called.
func (c *Conn) QueryJSON(path string, q *api.QueryOptions, v any) (*api.QueryMeta, error) {
	return c.client.Raw().Query(path, v, q)
}

// QueryOptions returns the options for a read, bound to ctx. Client must have been called.
func (c *Conn) QueryOptions(ctx context.Context) *api.QueryOptions { return c.options.WithContext(ctx) }

// WriteOptions returns the options for a write, bound to ctx. Client must have been called.
func (c *Conn) WriteOptions(ctx context.Context) *api.WriteOptions {
	return (&api.WriteOptions{Datacenter: c.options.Datacenter}).WithContext(ctx)
}

// Incomplete reports whether ACLs filtered data from a response.
func (c *Conn) Incomplete() bool { return c != nil && c.tracker != nil && c.tracker.incomplete.Load() }

// ClearIncomplete resets Incomplete, for a command that knows that its result does not depend on the missing data.
// Client must have been called.
func (c *Conn) ClearIncomplete() { c.tracker.incomplete.Store(false) }

// SetToken sets the token for all further requests; "" means none. Client must have been called.
func (c *Conn) SetToken(secret string) { c.http.Transport.(*roundTripper).token = secret }

// Token returns the token that requests send, or "" for none. Client must have been called.
func (c *Conn) Token() string { return c.http.Transport.(*roundTripper).token }

// WithDatacenter returns a Conn to the same agents that queries another datacenter. Client must have been
// called.
func (c *Conn) WithDatacenter(datacenter string) *Conn {
	other := *c
	other.options.Datacenter = datacenter
	return &other
}

// Secrets returns the credentials of this run, the token and the password, so that a command can
// remove them from its output. Client must have been called.
func (c *Conn) Secrets() []string { return c.secrets }

// resolveToken returns the token to send, or "" for none. The origin with the higher precedence is used;
// within one origin a file comes first, then a command.
func (c *Conn) resolveToken() (string, error) {
	name := c.settings.effectiveTokenSettingName()
	if c.settings.originOf(name) == fromDefault {
		return "", nil
	}
	c.tokenSource = c.settings.describeSource(name)
	text := c.settings.getString(name)
	switch name {
	case "token-file":
		data, err := os.ReadFile(text)
		if err != nil {
			return "", fmt.Errorf("token file from %s: %w", c.tokenSource, err)
		}
		return strings.TrimSpace(string(data)), nil
	case "token-command":
		if c.env.NoPrompt {
			return "", nil
		}
		token, err := c.env.runTokenCommand(text)
		if err != nil {
			return "", fmt.Errorf("token command from %s: %w", c.tokenSource, err)
		}
		return token, nil
	default:
		return text, nil
	}
}

// tokenCommandTimeout is the timeout of a token command. It is long, because the command may prompt
// for a passphrase.
const tokenCommandTimeout = time.Minute

// runTokenCommand runs command in a shell and returns its output. Its standard error is shown,
// because it may prompt for a passphrase.
func (e *Environment) runTokenCommand(command string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), tokenCommandTimeout)
	defer cancel()
	shell := []string{"sh", "-c"}
	if runtime.GOOS == "windows" {
		shell = []string{"cmd", "/C"}
	}
	cmd := exec.CommandContext(ctx, shell[0], shell[1], command)
	cmd.Stderr = e.Streams.Err
	// A child process of the shell may keep the pipe open after the shell was killed.
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	if ctx.Err() != nil {
		return "", fmt.Errorf("%q did not finish within %v", command, tokenCommandTimeout)
	}
	if err != nil {
		return "", fmt.Errorf("%q: %w", command, err)
	}
	token := strings.TrimSpace(string(out))
	if token == "" {
		return "", fmt.Errorf("%q produced no output", command)
	}
	if strings.ContainsAny(token, "\r\n") {
		return "", fmt.Errorf("%q printed more than one line", command)
	}
	return token, nil
}
