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

	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/spf13/cobra"
)

// Live is a kind of names that are completed by querying the agent.
type Live string

// Kinds of names that can be completed live.
const (
	LiveKeys        Live = "keys" // one level at a time
	LiveServices    Live = "services"
	LiveInstances   Live = "instances" // ids of the agent's own services
	LiveNodes       Live = "nodes"
	LiveMembers     Live = "members"
	LiveDatacenters Live = "datacenters"
	LivePeerings    Live = "peerings"
)

const (
	// liveTime is the timeout for queries to the agent. It is short, because the shell blocks
	// during a completion.
	liveTime = 300 * time.Millisecond
	// freshTime is how long a cached answer is used without querying the agent, and staleTime how
	// long it is used if the agent does not answer in time.
	freshTime = 5 * time.Second
	staleTime = 10 * time.Minute
)

// Complete returns a completion that offers names from the agent for the first n arguments; a
// negative n means all arguments, and is used for values of flags. It waits for the agent for at
// most 300 ms and then offers the cached names. It never runs a token command, which may prompt.
func (c *Conn) Complete(what Live, n int) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if n >= 0 && len(args) >= n {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		directive := cobra.ShellCompDirectiveNoFileComp
		names := slices.DeleteFunc(c.live(cmd.Context(), what, typed), func(s string) bool {
			// The shell reads the names from a pipe, and shows them on the terminal as they are.
			return !strings.HasPrefix(s, typed) || iostreams.EscapeLine(s) != s
		})
		for _, s := range names {
			if what == LiveKeys && strings.HasSuffix(s, "/") {
				directive |= cobra.ShellCompDirectiveNoSpace // the next level follows
			}
		}
		return names, directive
	}
}

// CompleteAfter is Complete for names that follow prefix in the argument, as in service/NAME.
func (c *Conn) CompleteAfter(prefix string, what Live) cobra.CompletionFunc {
	complete := c.Complete(what, -1)
	return func(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		names, directive := complete(cmd, args, strings.TrimPrefix(typed, prefix))
		for i := range names {
			names[i] = prefix + names[i]
		}
		return names, directive
	}
}

// CompleteFlag is Complete for the value of a flag of cmd.
func (c *Conn) CompleteFlag(cmd *cobra.Command, flag string, what Live) {
	// Names are fixed; this fails only for a flag that does not exist.
	_ = cmd.RegisterFlagCompletionFunc(flag, c.Complete(what, -1))
}

// remembered is an answer cached for the next completion.
type remembered struct {
	At    time.Time
	Names []string
}

func (c *Conn) live(ctx context.Context, what Live, typed string) []string {
	c.env.Quiet = true
	if _, err := c.Client(); err != nil {
		return nil
	}
	path, query := "/v1/agent/services", url.Values{}
	switch what {
	case LiveKeys:
		path, query = "/v1/kv/"+typed[:strings.LastIndex(typed, "/")+1], url.Values{"keys": {""}, "separator": {"/"}}
	case LiveServices:
		path = "/v1/catalog/services"
	case LiveNodes:
		path = "/v1/catalog/nodes"
	case LiveMembers:
		path = "/v1/agent/members"
	case LiveDatacenters:
		path = "/v1/catalog/datacenters"
	case LivePeerings:
		path = "/v1/peerings"
	default: // instances have their own query
	}
	file := c.liveFile(path)
	known, ok := recall(file)
	if ok && time.Since(known.At) < freshTime {
		return known.Names
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(c.env.CompletionTime, liveTime))
	defer cancel()
	names, err := c.askNames(ctx, path, query)
	switch {
	case err == nil:
		remember(file, names)
		return names
	case ok && time.Since(known.At) < staleTime:
		return known.Names
	default:
		return nil
	}
}

// askNames queries path and returns the names in the response, which may be a list of names, a list
// of objects with a name, or an object whose fields are the names.
func (c *Conn) askNames(ctx context.Context, path string, query url.Values) ([]string, error) {
	resp, err := c.Get(ctx, path, query)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var raw json.RawMessage
	if err := json.NewDecoder(resp.Body).Decode(&raw); err != nil {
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

// liveFile returns the cache file for the answer to path, or "" if there is no cache directory.
// Each combination of agent and token has its own file.
func (c *Conn) liveFile(path string) string {
	dir, ok := c.env.LookupEnv("XDG_CACHE_HOME")
	if !ok || !filepath.IsAbs(dir) {
		home, ok := c.env.LookupEnv("HOME")
		if !ok || !filepath.IsAbs(home) {
			return ""
		}
		dir = filepath.Join(home, ".cache")
	}
	transport := c.http.Transport.(*roundTripper)
	sum := sha256.Sum256([]byte(strings.Join(append(c.agents.all(), transport.token, c.options.Datacenter, path), "\x00")))
	return filepath.Join(dir, "ctl", "completion", hex.EncodeToString(sum[:16])+".json")
}

func recall(file string) (r remembered, ok bool) {
	data, err := os.ReadFile(file)
	if err != nil || json.Unmarshal(data, &r) != nil {
		return remembered{}, false
	}
	return r, !r.At.After(time.Now())
}

// remember writes names to the cache. Errors are ignored: the next completion queries the agent
// again.
func remember(file string, names []string) {
	if file == "" || os.MkdirAll(filepath.Dir(file), 0o700) != nil {
		return
	}
	data, err := json.Marshal(remembered{time.Now(), names})
	if err == nil {
		_ = os.WriteFile(file, data, 0o600)
	}
}
