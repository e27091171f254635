package agentconn

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/spf13/cobra"
)

// NameKind is a kind of name that shell completion fetches from the agent.
type NameKind string

// Kinds of names that can be completed.
const (
	KeyNames        NameKind = "keys" // one level at a time
	ServiceNames    NameKind = "services"
	InstanceIDs     NameKind = "instances" // IDs of the local agent's services
	NodeNames       NameKind = "nodes"
	MemberNames     NameKind = "members"
	DatacenterNames NameKind = "datacenters"
	PeeringNames    NameKind = "peerings"
)

const (
	// defaultCompletionTimeout is the timeout for queries to the agent. It is short, because the shell blocks
	// during a completion.
	defaultCompletionTimeout = 300 * time.Millisecond
	// cacheFreshTTL is how long cached names are used without querying the agent; cacheStaleTTL is how long they are
	// used if the agent does not respond in time.
	cacheFreshTTL = 5 * time.Second
	cacheStaleTTL = 10 * time.Minute
)

// Complete returns a completion that offers names from the agent for the first n arguments; a
// negative n means all arguments, and is used for values of flags. It waits for the agent for at
// most 300 ms and then offers the cached names. It never runs a token command, which may prompt.
func (c *Conn) Complete(kind NameKind, n int) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if n >= 0 && len(args) >= n {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		directive := cobra.ShellCompDirectiveNoFileComp
		names := slices.DeleteFunc(c.completionNames(cmd.Context(), kind, typed), func(s string) bool {
			// The shell reads the names from a pipe and prints them to the terminal unescaped.
			return !strings.HasPrefix(s, typed) || iostreams.EscapeLine(s) != s
		})
		for _, s := range names {
			if kind == KeyNames && strings.HasSuffix(s, "/") {
				directive |= cobra.ShellCompDirectiveNoSpace // the next level follows
			}
		}
		return names, directive
	}
}

// CompleteWithPrefix is Complete for names that follow prefix in the argument, as in service/NAME.
func (c *Conn) CompleteWithPrefix(prefix string, kind NameKind) cobra.CompletionFunc {
	complete := c.Complete(kind, -1)
	return func(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		names, directive := complete(cmd, args, strings.TrimPrefix(typed, prefix))
		for i := range names {
			names[i] = prefix + names[i]
		}
		return names, directive
	}
}

// CompleteFlag is Complete for the value of a flag of cmd.
func (c *Conn) CompleteFlag(cmd *cobra.Command, flag string, kind NameKind) {
	// Names are fixed; this fails only for a flag that does not exist.
	_ = cmd.RegisterFlagCompletionFunc(flag, c.Complete(kind, -1))
}

// completionCacheEntry is a response cached for the next completion.
type completionCacheEntry struct {
	At    time.Time
	Names []string
}

func (c *Conn) completionNames(ctx context.Context, kind NameKind, typed string) []string {
	c.env.NoPrompt = true
	if _, err := c.Client(); err != nil {
		return nil
	}
	path, query := "/v1/agent/services", url.Values{}
	switch kind {
	case KeyNames:
		path, query = "/v1/kv/"+typed[:strings.LastIndex(typed, "/")+1], url.Values{"keys": {""}, "separator": {"/"}}
	case ServiceNames:
		path = "/v1/catalog/services"
	case NodeNames:
		path = "/v1/catalog/nodes"
	case MemberNames:
		path = "/v1/agent/members"
	case DatacenterNames:
		path = "/v1/catalog/datacenters"
	case PeeringNames:
		path = "/v1/peerings"
	default: // instances have their own query
	}
	file := c.completionCachePath(path)
	cached, ok := readCompletionCache(file)
	if ok && time.Since(cached.At) < cacheFreshTTL {
		return cached.Names
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(c.env.CompletionTimeout, defaultCompletionTimeout))
	defer cancel()
	names, err := c.fetchCompletionNames(ctx, path, query)
	switch {
	case err == nil:
		writeCompletionCache(file, names)
		return names
	case ok && time.Since(cached.At) < cacheStaleTTL:
		return cached.Names
	default:
		return nil
	}
}

// fetchCompletionNames queries path and returns the names in the response, which may be a list of names, a list
// of objects with a name, or an object whose fields are the names.
func (c *Conn) fetchCompletionNames(ctx context.Context, path string, query url.Values) ([]string, error) {
	var raw json.RawMessage
	_, err := c.API().Get(ctx, client.EscapePath(path), client.Options{Query: query}, &raw)
	if err != nil {
		return nil, err
	}
	var list []string
	if json.Unmarshal(raw, &list) == nil {
		return list, nil
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(raw, &fields) == nil {
		return slices.Sorted(maps.Keys(fields)), nil
	}
	var objects []struct{ Name, Node string }
	err = json.Unmarshal(raw, &objects)
	names := make([]string, 0, len(objects))
	for _, o := range objects {
		names = append(names, o.Name+o.Node) // members have Name, nodes have Node
	}
	slices.Sort(names)
	return names, err
}

// completionCachePath returns the cache file for the response to apiPath, or "" if there is no cache directory. Each
// combination of agent and token has its own file.
func (c *Conn) completionCachePath(apiPath string) string {
	dir, ok := c.env.LookupEnv("XDG_CACHE_HOME")
	if !ok || !filepath.IsAbs(dir) {
		home, ok := c.env.LookupEnv("HOME")
		if !ok || !filepath.IsAbs(home) {
			return ""
		}
		dir = filepath.Join(home, ".cache")
	}
	transport := c.http.Transport.(*roundTripper)
	sum := sha256.Sum256([]byte(strings.Join(append(c.agents.addresses(), transport.token, c.options.Datacenter, apiPath), "\x00")))
	return filepath.Join(dir, "ctl", "completion", hex.EncodeToString(sum[:16])+".json")
}

func readCompletionCache(file string) (r completionCacheEntry, ok bool) {
	data, err := os.ReadFile(file)
	if err != nil || json.Unmarshal(data, &r) != nil {
		return completionCacheEntry{}, false
	}
	return r, !r.At.After(time.Now())
}

// writeCompletionCache writes names to the cache. Errors are ignored: the next completion queries the agent
// again.
func writeCompletionCache(file string, names []string) {
	if file == "" || os.MkdirAll(filepath.Dir(file), 0o700) != nil {
		return
	}
	data, err := json.Marshal(completionCacheEntry{time.Now(), names})
	if err == nil {
		_ = os.WriteFile(file, data, 0o600)
	}
}
