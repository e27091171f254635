// Package agentconn connects commands to an agent: it resolves the settings from flags, environment
// variables and contexts, and sends requests with the official Go client of Consul.
//
// It does not define commands and prints nothing. Rules: every setting keeps its source, so that
// errors and `ctl config explain` can name it; a read-only context refuses changes before a request
// is sent; a request that may have arrived is repeated only if it is a read; the token is never sent to
// a client agent at an address that the cluster reports.
package agentconn

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/cli/contextfile"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/pflag"
)

// Environment contains the dependencies of connections.
type Environment struct {
	// Streams are the streams of the process: a token command may prompt on them.
	Streams *iostreams.Streams
	// LookupEnv reads the environment.
	LookupEnv func(name string) (string, bool)
	// Dial opens connections to agents that are not addressed by a socket path; nil uses the
	// network.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// CompletionTime is the timeout for queries to the agent during a completion; zero means 300
	// ms.
	CompletionTime time.Duration
	// Quiet prevents token commands, which may prompt; the token is then missing.
	Quiet bool
	// Opened is called with each connection whose settings are about to be resolved; it may be nil.
	Opened func(*Conn)
}

// New returns a connection with the settings in flags, which AddFlags has defined, in the environment
// and in the operator's contexts. It does not read them yet.
func New(env Environment, flags *pflag.FlagSet) *Conn { return &Conn{env: env, flags: flags} }

// ToContext returns a connection to the context name, as for a command with --context and no other
// flag.
func ToContext(env Environment, name string) *Conn {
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

	values      *values
	agents      *agents
	http        *http.Client
	client      *api.Client
	tokenSource string
	secrets     []string
	options     api.QueryOptions
	kinds       *answerKinds
}

// AddFlags adds the flags of the settings to flags: those for the agent itself or, with servers, those
// that only apply to queries that servers answer.
func AddFlags(flags *pflag.FlagSet, servers bool) {
	for _, s := range Settings() {
		switch {
		case s.NoFlag || s.Server != servers:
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
	client, err := c.open()
	if err != nil {
		return nil, fmt.Errorf("Error connecting to the agent: %w", err)
	}
	return client, nil
}

func (c *Conn) open() (*api.Client, error) {
	if c.env.Opened != nil {
		c.env.Opened(c)
	}
	context, err := chooseContext(c.flags, c.env.LookupEnv)
	if err != nil {
		return nil, err
	}
	c.values = readSettings(c.flags, c.env.LookupEnv, context)
	if c.agents, err = c.findAgents(); err != nil {
		return nil, err
	}
	token, err := c.token()
	if err != nil {
		return nil, err
	}
	c.secrets = nil
	if token != "" {
		c.secrets = append(c.secrets, token)
	}
	if auth := c.values.basicAuth(); auth != nil && auth.Password != "" {
		c.secrets = append(c.secrets, auth.Password)
	}
	stale, err := c.values.truth("stale")
	if err != nil {
		return nil, err
	}
	c.options = api.QueryOptions{Datacenter: c.values.text("datacenter"), AllowStale: stale}
	if c.kinds == nil { // the clients of earlier calls keep recording into it
		c.kinds = &answerKinds{of: map[api.StatusError]failure.Kind{}}
	}
	c.http = &http.Client{Transport: &roundTripper{agents: c.agents, token: token, refuse: c.Refusal(), kinds: c.kinds}}
	c.client, err = api.NewClient(&api.Config{
		Address:    c.agents.base(),
		HttpClient: c.http,
		HttpAuth:   c.values.basicAuth(),
		Namespace:  c.values.text("namespace"),
		Partition:  c.values.text("partition"),
		// The official client reads CONSUL_HTTP_TOKEN and similar variables itself, and prefers
		// them in some combinations. A token that no variable can contain prevents this;
		// roundTripper replaces it by the right one.
		Token: "\x00",
	})
	return c.client, err
}

// Refusal returns the error for changes in a read-only context, or nil if changes are allowed.
func (c *Conn) Refusal() error {
	if context := c.values.inUse(); context == nil || !context.ReadOnly {
		return nil
	}
	return failure.Newf(failure.PermissionDenied, "Context %s is read-only: this command makes changes, so no request was sent. Choose another context with --context, or make this one writable with `ctl context add -replace`", c.values.context.name)
}

// Address returns the address of the agent used last. Client must have been called.
func (c *Conn) Address() string { return c.agents.current() }

// Context returns the context in use with its name, or nil for none.
func (c *Conn) Context() (context *contextfile.Context, name string) {
	if context = c.values.inUse(); context != nil {
		name = c.values.context.name
	}
	return context, name
}

// Get sends a GET request for path, such as /v1/kv/a, with query and the parameters of the
// settings. It returns a response with status 200, whose body the caller must close; any other
// status is returned as an api.StatusError. Use it for responses too large for memory and for
// endpoints that the official client has no method for. Client must have been called.
func (c *Conn) Get(ctx context.Context, path string, query url.Values) (*http.Response, error) {
	resp, err := c.Ask(ctx, path, query)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, ErrorOf(resp)
	}
	return resp, nil
}

// Ask is Get for callers that handle every status themselves.
func (c *Conn) Ask(ctx context.Context, path string, query url.Values) (*http.Response, error) {
	return c.send(ctx, http.MethodGet, path, query, nil)
}

// Do sends a request with a body as it is, with query and the parameters of the settings. It returns every response,
// whatever its status. Client must have been called.
func (c *Conn) Do(ctx context.Context, method, path string, query url.Values, body []byte) (*http.Response, error) {
	return c.send(ctx, method, path, query, bytes.NewReader(body))
}

// Transport is a client.Transport over a Conn, for components of agents that run in a command.
type Transport struct{ *Conn }

// Do sends a request whose path is percent-encoded, and returns the response, whatever its status. Client must have been
// called.
func (t Transport) Do(ctx context.Context, method, path string, query url.Values, body []byte) (int, http.Header, []byte, error) {
	path, err := url.PathUnescape(path)
	if err != nil {
		return 0, nil, nil, err
	}
	c := t.Conn
	if dc := query.Get("dc"); dc != "" {
		c = c.In(dc)
	}
	resp, err := c.send(ctx, method, path, query, bytes.NewReader(body))
	if err != nil {
		return 0, nil, nil, err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	return resp.StatusCode, resp.Header, answer, err
}

// Put sends a PUT request with a body as it is, for parameters that the official client does not have. It
// returns the body of the response; a status other than 200 is an api.StatusError. Client must have been
// called.
func (c *Conn) Put(ctx context.Context, path string, query url.Values, body []byte) (string, error) {
	return c.write(ctx, http.MethodPut, path, query, body)
}

// Post is Put with the method POST.
func (c *Conn) Post(ctx context.Context, path string, query url.Values, body []byte) (string, error) {
	return c.write(ctx, http.MethodPost, path, query, body)
}

func (c *Conn) write(ctx context.Context, method, path string, query url.Values, body []byte) (string, error) {
	resp, err := c.send(ctx, method, path, query, bytes.NewReader(body))
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxErrorText))
	if resp.StatusCode != http.StatusOK {
		return "", api.StatusError{Code: resp.StatusCode, Body: strings.TrimSpace(string(text))}
	}
	return strings.TrimSpace(string(text)), err
}

func (c *Conn) send(ctx context.Context, method, path string, query url.Values, body io.Reader) (*http.Response, error) {
	u, err := url.Parse(c.agents.base())
	if err != nil {
		return nil, err
	}
	u.Path = strings.TrimSuffix(u.Path, "/") + path
	params := url.Values{}
	maps.Copy(params, query)
	for name, value := range map[string]string{
		"dc": c.options.Datacenter, "ns": c.values.text("namespace"), "partition": c.values.text("partition"),
	} {
		if value != "" {
			params.Set(name, value)
		}
	}
	if c.options.AllowStale {
		params.Set("stale", "")
	}
	u.RawQuery = params.Encode()
	req, err := http.NewRequestWithContext(ctx, method, u.String(), body)
	if err != nil {
		return nil, err
	}
	if auth := c.values.basicAuth(); auth != nil {
		req.SetBasicAuth(auth.Username, auth.Password)
	}
	return c.http.Do(req)
}

// QueryJSON sends a GET request for path with q and the parameters of the settings, and decodes the
// response into v. It is for endpoints for which the official client has no method, or none that
// returns the index. Client must have been called.
func (c *Conn) QueryJSON(path string, q *api.QueryOptions, v any) (*api.QueryMeta, error) {
	return c.client.Raw().Query(path, v, q)
}

// Query returns the options for a read, bound to ctx. Client must have been called.
func (c *Conn) Query(ctx context.Context) *api.QueryOptions { return c.options.WithContext(ctx) }

// Write returns the options for a write, bound to ctx. Client must have been called.
func (c *Conn) Write(ctx context.Context) *api.WriteOptions {
	return (&api.WriteOptions{Datacenter: c.options.Datacenter}).WithContext(ctx)
}

// Incomplete reports whether a response lacked data because of missing rights.
func (c *Conn) Incomplete() bool { return c != nil && c.kinds != nil && c.kinds.incomplete.Load() }

// ClearIncomplete resets Incomplete, for a command that knows that its result does not depend on the missing data.
// Client must have been called.
func (c *Conn) ClearIncomplete() { c.kinds.incomplete.Store(false) }

// UseToken makes all further requests use another token; "" is none. Client must have been called.
func (c *Conn) UseToken(secret string) { c.http.Transport.(*roundTripper).token = secret }

// TokenInUse returns the token that requests send, or "" for none. Client must have been called.
func (c *Conn) TokenInUse() string { return c.http.Transport.(*roundTripper).token }

// In returns a Conn to the same agents that queries another datacenter. Client must have been
// called.
func (c *Conn) In(datacenter string) *Conn {
	other := *c
	other.options.Datacenter = datacenter
	return &other
}

// Secrets returns the credentials of this run, the token and the password, so that a command can
// remove them from its output. Client must have been called.
func (c *Conn) Secrets() []string { return c.secrets }

// token returns the token to send, or "" for none. The origin with the higher precedence is used;
// within one origin a file comes first, then a command.
func (c *Conn) token() (string, error) {
	name := c.values.tokenSetting()
	if c.values.origin(name) == fromDefault {
		return "", nil
	}
	c.tokenSource = c.values.source(name)
	text := c.values.text(name)
	switch name {
	case "token-file":
		data, err := os.ReadFile(text)
		if err != nil {
			return "", fmt.Errorf("token file from %s: %w", c.tokenSource, err)
		}
		return strings.TrimSpace(string(data)), nil
	case "token-command":
		if c.env.Quiet {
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

// tokenCommandTime is the timeout of a token command. It is long, because the command may prompt
// for a passphrase.
const tokenCommandTime = time.Minute

// runTokenCommand runs command in a shell and returns its output. Its standard error is shown,
// because it may prompt for a passphrase.
func (e *Environment) runTokenCommand(command string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), tokenCommandTime)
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
		return "", fmt.Errorf("%q did not finish within %v", command, tokenCommandTime)
	}
	if err != nil {
		return "", fmt.Errorf("%q: %w", command, err)
	}
	token := strings.TrimSpace(string(out))
	if token == "" {
		return "", fmt.Errorf("%q printed nothing", command)
	}
	if strings.ContainsAny(token, "\r\n") {
		return "", fmt.Errorf("%q printed more than one line", command)
	}
	return token, nil
}
