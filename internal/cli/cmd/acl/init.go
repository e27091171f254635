package acl

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/outfile"
	"github.com/google/uuid"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// The paths of the routes that only ctl has.
const (
	phasePath   = "/v1/ctl/acl/phase"
	refusedPath = "/v1/ctl/acl/refused"
)

// phase is how far the cluster has introduced access control.
type phase struct {
	Phase      string // "off", "permissive" or "enforcing"
	Configured bool
}

func (i *introduction) phase(ctx context.Context) (p phase, err error) {
	resp, err := i.conn.Ask(ctx, phasePath, nil)
	if err != nil {
		return p, err
	}
	defer resp.Body.Close()
	if err = json.NewDecoder(resp.Body).Decode(&p); err != nil {
		return p, cli.Failf("Error reading the phase of access control: %w", err)
	}
	if p.Configured {
		err = cli.Failf("Access control is enabled in the configuration of the servers (acl.enabled), so there is nothing to introduce. `ctl acl bootstrap` creates the first token.")
	}
	return p, err
}

// introduction is a run of `ctl acl init` or `ctl acl enforce`.
type introduction struct {
	f      *cli.Factory
	conn   *cli.Conn
	change *cli.Change
	client *api.Client
	file   string // contains the secret of the first token
}

func newInit(f *cli.Factory) *cobra.Command {
	i := &introduction{f: f}
	cmd := &cobra.Command{
		Use:   "init [options]",
		Short: "Introduce access control in a running cluster",
		Long: `Introduce access control in a running cluster, without interruption. This command

  - creates the first token, which may do everything, and stores its secret in
    a file
  - gives each agent that it reaches the tokens it needs for its node, its
    services and DNS
  - makes the servers check tokens, but allow and record what they would refuse

Then create tokens for your programs. "ctl acl refused" shows which requests still
lack rights, and "ctl acl enforce" refuses them from then on. Repeat this command
for agents that were not reached.

Other agents than the queried one fetch their tokens from a server. If the servers
verify certificates, an agent gets them only with a certificate for its node.

Clusters with acl.enabled in their configuration need "ctl acl bootstrap" instead.`,
		Example: "ctl acl init\nctl acl init -token-out /root/management.token",
		Args:    cli.NoArguments,
	}
	cmd.Flags().StringVar(&i.file, "token-out", "", "`FILE` for the secret of the first token; default: a file beside that of the contexts")
	i.conn = f.ConnectServer(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return i.run(cmd.Context()) }
	i.change = f.Change(cmd, i.conn)
	return cmd
}

func (i *introduction) run(ctx context.Context) (err error) {
	if i.client, err = i.conn.Client(); err != nil {
		return err
	}
	now, err := i.phase(ctx)
	if err != nil {
		return err
	}
	if ok, err := i.change.Begin("introduce access control; nothing is refused until `ctl acl enforce`"); !ok || err != nil {
		return err
	}
	if i.client, err = i.conn.Client(); err != nil { // Begin has created another client
		return err
	}
	if now.Phase == "off" {
		if _, err := i.conn.Put(ctx, phasePath, nil, []byte(`{"Phase":"permissive"}`)); err != nil {
			return cli.Failf("Error starting to check tokens: %w", err)
		}
		if err := i.change.Printf("The servers check tokens now, and refuse nothing yet."); err != nil {
			return err
		}
	}
	if err := i.first(ctx); err != nil {
		return err
	}
	if err := i.giveTokens(ctx); err != nil {
		return err
	}
	if now.Phase == "enforcing" {
		return nil
	}
	return i.change.Printf("Next: create tokens for your programs (ctl acl token create -h). `ctl acl refused` shows requests that lack rights, `ctl acl enforce` refuses them.")
}

// first finds a management token, or creates the first one. Its secret is stored before it exists, so that it cannot be
// lost.
func (i *introduction) first(ctx context.Context) error {
	if i.file == "" {
		_, contexts, err := i.f.Contexts()
		if err != nil {
			return err
		}
		if contexts == "" {
			return cli.Failf("There is no home directory for the secret of the first token: give -token-out FILE")
		}
		// Each cluster has its own file.
		self, err := i.client.Agent().Self()
		if err != nil {
			return cli.Failf("Error reading the name of the cluster, to which the file for the secret belongs: %w. Give the file with -token-out FILE", err)
		}
		cluster := ""
		if tags, ok := self["Member"]["Tags"].(map[string]any); ok {
			cluster, _ = tags["cluster"].(string)
		}
		i.file = filepath.Join(filepath.Dir(contexts), tokenFileName(cluster))
	}
	stored, err := os.ReadFile(i.file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return cli.Failf("Error reading the secret of the first token: %w", err)
	}
	if i.manages(ctx) {
		return nil
	}
	secret := strings.TrimSpace(string(stored))
	if secret != "" {
		i.conn.UseToken(secret)
		if i.manages(ctx) {
			return nil
		}
		// An earlier run may have failed after it stored the secret, or the cluster has the state from before it.
	} else {
		secret = uuid.NewString()
		if err := os.MkdirAll(filepath.Dir(i.file), 0o700); err != nil {
			return cli.Failf("Error creating the directory for the secret of the first token: %w", err)
		}
		if err := outfile.WriteBytes(i.file, []byte(secret)); err != nil {
			return cli.Failf("Error storing the secret of the first token: %w", err)
		}
	}
	if _, _, err := i.client.ACL().BootstrapWithToken(secret); err != nil {
		switch {
		case !strings.Contains(err.Error(), "bootstrap no longer allowed"):
			return cli.Failf("Error creating the first token; repeat the command: %w", err)
		case len(stored) > 0:
			return cli.Failf("The token in %s is not one of this cluster. Give another file with -token-out, or repeat the command with a management token: -token-file FILE", i.file)
		}
		_ = os.Remove(i.file) // it was made above and is of no use
		return cli.Failf("The first token exists already. Repeat the command with it: -token-file FILE")
	}
	i.conn.UseToken(secret)
	used, err := i.useInContext()
	if err != nil {
		return err
	}
	hint := "; use it with -token-file, or CTL_HTTP_TOKEN_FILE"
	if used != "" {
		hint = ", which the context " + used + " uses from now on"
	}
	return i.change.Made(i.file, "The first token may do everything. Its secret is in %s%s.", i.file, hint)
}

// tokenFileName returns the name of the file for the first token of a cluster. The agent reports the cluster's ID, so
// it is escaped: the file is read and written, and must stay in its directory.
func tokenFileName(cluster string) string {
	return "management-" + url.QueryEscape(cluster[:min(8, len(cluster))]) + ".token"
}

// manages reports whether requests have a management token.
func (i *introduction) manages(ctx context.Context) bool {
	self, _, err := i.client.ACL().TokenReadSelf(i.conn.Query(ctx))
	return err == nil && slices.ContainsFunc(self.Policies, func(l *api.ACLLink) bool { return l.Name == "global-management" })
}

// useInContext makes the context in use read the new token, unless it has one, and returns its name.
func (i *introduction) useInContext() (string, error) {
	_, name := i.conn.Context()
	file, path, err := i.f.Contexts()
	if err != nil || name == "" {
		return "", err
	}
	c := file.Contexts[name]
	if c == nil || c.Token != "" || c.TokenFile != "" || c.TokenCommand != "" {
		return "", nil
	}
	if c.TokenFile, err = filepath.Abs(i.file); err != nil {
		return "", err
	}
	return name, file.Save(path)
}

// tokens returns all tokens by description.
func (i *introduction) tokens(q *api.QueryOptions) (map[string]agentToken, error) {
	existing, _, err := i.client.ACL().TokenList(q)
	if err != nil {
		return nil, cli.Failf("Failed to retrieve the tokens: %w", err)
	}
	known := map[string]agentToken{}
	for _, t := range existing {
		known[t.Description] = agentToken{t.AccessorID, t.SecretID}
	}
	return known, nil
}

// agentToken is a token that an agent is to use.
type agentToken struct{ accessor, secret string }

// endpointOf returns the agent of a member. If it is own, the queried agent, that has the operator's token; any other
// gets credentials, because another program or host could be at its address.
func (i *introduction) endpointOf(m *api.AgentMember, own string) (agentconn.Endpoint, error) {
	queried, err := i.conn.Endpoints([]string{i.conn.Address()})
	if err != nil {
		return agentconn.Endpoint{}, err
	}
	if m.Name == own {
		return queried[0], nil // its API may listen only there
	}
	return i.conn.NodeEndpoint(queried[0], agentconn.Node{Name: m.Name, Address: agentconn.SameAPI(i.conn.Address(), m.Addr)})
}

// dnsDescription is the description of the token with which agents answer DNS queries.
const dnsDescription = "DNS of all agents"

// giveTokens gives each member the tokens that its agent needs.
func (i *introduction) giveTokens(ctx context.Context) error {
	q := i.conn.Query(ctx)
	members, err := i.client.Agent().MembersOpts(api.MembersOpts{})
	if err != nil {
		return cli.Failf("Error reading the members: %w", err)
	}
	known, err := i.tokens(q)
	if err != nil {
		return err
	}
	dns, err := i.token(ctx, known, api.ACLToken{Description: dnsDescription, TemplatedPolicies: []*api.ACLTemplatedPolicy{{TemplateName: "builtin/dns"}}})
	if err != nil {
		return err
	}
	own, _ := i.client.Agent().NodeName() // without it, this agent is reached at its address as a member
	reached, missed := 0, 0
	for _, m := range members {
		if m.Status != 1 { // alive
			continue
		}
		policy, err := i.policy(ctx, m.Name, q)
		if err != nil {
			return err
		}
		token, err := i.token(ctx, known, api.ACLToken{Description: agentDescription(m.Name), Policies: []*api.ACLLink{{Name: policy}}})
		if err != nil {
			return err
		}
		agent, err := i.endpointOf(m, own)
		if err == nil {
			tokens := map[string]agentToken{"agent": token, "config_file_service_registration": token, "dns": dns}
			err = setTokens(ctx, agent, tokens, m.Name == own)
		}
		if err != nil {
			missed++
			err = i.change.Printf("The agent %s was not reached at %s (%v). To give it its tokens, run ctl acl init on its machine, with the first token.", m.Name, agent.Address, err)
		} else {
			reached++
			err = i.change.Made(m.Name, "The agent %s has its tokens.", m.Name)
		}
		if err != nil {
			return err
		}
	}
	if missed > 0 {
		return cli.Failf("%d of %d agents were not reached, and may have no tokens yet.", missed, reached+missed)
	}
	return nil
}

// agentDescription is the description of the token of an agent.
func agentDescription(node string) string { return "Agent " + node }

// policy creates the policy of an agent, or adds services that its node has got since, and returns its name.
func (i *introduction) policy(ctx context.Context, node string, q *api.QueryOptions) (string, error) {
	name := "agent-" + strings.Map(func(r rune) rune {
		if r == '-' || r == '_' || r >= '0' && r <= '9' || r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' {
			return r
		}
		return '-'
	}, node)
	if name != "agent-"+node {
		name += fmt.Sprintf("-%08x", crc32.ChecksumIEEE([]byte(node))) // another name may have become the same
	}
	rules := []string{
		fmt.Sprintf("agent %q { policy = \"write\" }", node), fmt.Sprintf("node %q { policy = \"write\" }", node),
		`node_prefix "" { policy = "read" }`, `service_prefix "" { policy = "read" }`,
	}
	services, _, err := i.client.Catalog().NodeServiceList(node, q)
	if err != nil {
		return "", cli.Failf("Error reading the services of %s: %w", node, err)
	}
	if services != nil {
		for _, s := range services.Services {
			if s.Service != "consul" { // registered by servers
				rules = append(rules, fmt.Sprintf("service %q { policy = \"write\" }", s.Service))
			}
		}
	}
	old, _, err := i.client.ACL().PolicyReadByName(name, q)
	if err != nil && !strings.Contains(err.Error(), "ACL not found") {
		return "", cli.Failf("Error reading the policy %s: %w", name, err)
	}
	if old == nil {
		_, _, err = i.client.ACL().PolicyCreate(&api.ACLPolicy{Name: name, Description: "For the agent of " + node, Rules: joined(rules)}, i.conn.Write(ctx))
	} else if all := joined(append(strings.Split(strings.TrimSpace(old.Rules), "\n"), rules...)); all != old.Rules {
		old.Rules = all
		_, _, err = i.client.ACL().PolicyUpdate(old, i.conn.Write(ctx))
	}
	if err != nil {
		return "", cli.Failf("Failed to write the policy %s: %w", name, err)
	}
	return name, nil
}

// joined returns the different lines as a text.
func joined(lines []string) string {
	slices.Sort(lines)
	return strings.Join(slices.Compact(lines), "\n") + "\n"
}

// token returns the token with a description, and creates it if necessary.
func (i *introduction) token(ctx context.Context, known map[string]agentToken, t api.ACLToken) (agentToken, error) {
	if found, ok := known[t.Description]; ok {
		return found, nil
	}
	created, _, err := i.client.ACL().TokenCreate(&t, i.conn.Write(ctx))
	if err != nil {
		return agentToken{}, cli.Failf("Failed to create the token %q: %w", t.Description, err)
	}
	return agentToken{created.AccessorID, created.SecretID}, nil
}

const (
	// handTime is the timeout for one agent. Agents learn within some seconds that tokens are checked, and refuse theirs
	// until then; handPause is the time between two attempts.
	handTime  = 20 * time.Second
	handPause = 200 * time.Millisecond
)

// setTokens sets the tokens of an agent by name. Their secrets are sent only if the operator gave its address.
func setTokens(ctx context.Context, agent agentconn.Endpoint, tokens map[string]agentToken, given bool) error {
	ctx, cancel := context.WithTimeout(ctx, handTime)
	defer cancel()
	for _, name := range slices.Sorted(maps.Keys(tokens)) {
		for {
			status, err := setToken(ctx, agent, name, tokens[name], given)
			if err == nil {
				break
			}
			if status != http.StatusUnauthorized {
				return err
			}
			select {
			case <-time.After(handPause):
			case <-ctx.Done():
				return err
			}
		}
	}
	return nil
}

// setToken sets one token of an agent. An agent whose address the operator did not give gets only the accessor, and
// fetches the secret from a server, to which it must prove that it is the node.
func setToken(ctx context.Context, agent agentconn.Endpoint, name string, t agentToken, given bool) (status int, err error) {
	target := strings.TrimSuffix(agent.URL, "/") + "/v1/agent/token/" + name
	// This is not JSON, so that an agent that ignores the accessor fails instead of dropping its token.
	body := []byte("the server has the secret")
	if given {
		body, _ = json.Marshal(map[string]string{"Token": t.secret}) // strings cannot fail
	} else {
		target += "?accessor=" + url.QueryEscape(t.accessor)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, target, bytes.NewReader(body))
	if err != nil {
		return 0, err
	}
	resp, err := agent.HTTP.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 1000)) // for the error
		return resp.StatusCode, fmt.Errorf("status %d: %s", resp.StatusCode, strings.TrimSpace(string(text)))
	}
	return resp.StatusCode, nil
}

// refused is what requests of a client need, and its token does not permit.
type refused struct {
	Agent            string
	Accessor, Client string
	Resource, Access string
	Names            []string
	Requests         int
	Last             time.Time
}

var refusedView = cli.View[refused]{
	Empty: "No request lacked rights",
	Columns: []cli.Column[refused]{
		{Name: "Client", Value: func(r refused) string { return r.Client }},
		{Name: "Token", Value: func(r refused) string { return cmp.Or(r.Accessor, "none") }},
		{Name: "Lacks", Value: func(r refused) string { return r.Resource + ":" + r.Access }},
		{Name: "For", Value: func(r refused) string { return strings.Join(r.Names, ",") }},
		{Name: "Requests", Value: func(r refused) string { return strconv.Itoa(r.Requests) }},
		{Name: "Last", Value: func(r refused) string { return r.Last.Format(time.TimeOnly) }},
		{Name: "Agent", Wide: true, Value: func(r refused) string { return r.Agent }},
	},
}

func newRefused(f *cli.Factory) *cobra.Command {
	i := &introduction{f: f}
	cmd := &cobra.Command{
		Use: "refused [options]", Short: "Show requests that `ctl acl enforce` would refuse", Args: cli.NoArguments,
		Long: `Show requests that "ctl acl enforce" would refuse: the address of the client, the accessor of
its token, and the rights that it lacks. Agents record them after "ctl acl init".`,
		Example: "ctl acl refused",
	}
	out := f.Output(cmd)
	i.conn = f.ConnectServer(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if i.client, err = i.conn.Client(); err != nil {
			return err
		}
		now, err := i.phase(cmd.Context())
		if err != nil {
			return err
		}
		if now.Phase == "off" {
			return cli.Failf("Access control is off, so nothing is recorded. Begin with `ctl acl init`.")
		}
		list, unreached, err := i.refused(cmd.Context())
		if err != nil {
			return err
		}
		if now.Phase == "enforcing" {
			fmt.Fprintln(f.Streams.Err, "Requests without the necessary rights are refused now, and not recorded. The refusal names the right and the token.")
		}
		for _, name := range unreached {
			fmt.Fprintf(f.Streams.Err, "The agent %s was not reached; it may have recorded more.\n", name)
		}
		if len(list) == 0 && len(unreached) > 0 {
			return cli.Failf("Whether requests lacked permissions is unknown. Use a token with agent:read, or run this command on the agents that were not reached.")
		}
		return cli.ShowDocument(out, refusedView, list, list, nil)
	}
	return cmd
}

// refused returns what the agents have recorded, and the names of agents that were not reached.
func (i *introduction) refused(ctx context.Context) (list []refused, unreached []string, err error) {
	members, err := i.client.Agent().MembersOpts(api.MembersOpts{})
	if err != nil {
		return nil, nil, cli.Failf("Error reading the members: %w", err)
	}
	own, _ := i.client.Agent().NodeName() // without it, this agent is reached at its address as a member
	list = []refused{}
	for _, m := range members {
		if m.Status != 1 { // alive
			continue
		}
		found, err := i.refusedBy(ctx, m, own)
		if err != nil {
			unreached = append(unreached, m.Name)
		}
		for _, r := range found {
			r.Agent = m.Name
			list = append(list, r)
		}
	}
	return list, unreached, nil
}

// refusedBy returns what the agent of a member has recorded. own is the name of the queried agent.
func (i *introduction) refusedBy(ctx context.Context, m *api.AgentMember, own string) (list []refused, err error) {
	ctx, cancel := context.WithTimeout(ctx, handTime)
	defer cancel()
	agent, err := i.endpointOf(m, own)
	if err != nil {
		return nil, err
	}
	resp, err := agent.Request(ctx, http.MethodGet, refusedPath)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return list, json.NewDecoder(resp.Body).Decode(&list)
}

func newEnforce(f *cli.Factory) *cobra.Command {
	i := &introduction{f: f}
	var undo bool
	cmd := &cobra.Command{
		Use: "enforce [options]", Short: "Refuse requests without the necessary rights", Args: cli.NoArguments,
		Long: `Refuse requests without the necessary rights, after "ctl acl init". If requests lacked rights
until now, it asks for confirmation. With -undo they are allowed and recorded again.`,
		Example: "ctl acl enforce\nctl acl enforce -undo",
	}
	cmd.Flags().BoolVar(&undo, "undo", false, "allow and record such requests again")
	i.conn = f.ConnectServer(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		ctx := cmd.Context()
		if i.client, err = i.conn.Client(); err != nil {
			return err
		}
		now, err := i.phase(ctx)
		if err != nil {
			return err
		}
		if now.Phase == "off" {
			return cli.Failf("Access control is off. Begin with `ctl acl init`.")
		}
		next, what, result := "enforcing", "refuse requests without the necessary rights", "Requests without the necessary rights are refused now. `ctl acl enforce -undo` allows them again."
		if undo {
			next, what, result = "permissive", "allow requests without the necessary rights", "Requests without the necessary rights are allowed and recorded now."
		} else if now.Phase == "permissive" {
			list, unreached, err := i.refused(ctx)
			if err != nil {
				return err
			}
			if len(list)+len(unreached) > 0 {
				what += fmt.Sprintf(", which %d kinds of requests lacked (ctl acl refused)", len(list))
				if len(unreached) > 0 {
					what += ", not counting those of " + strings.Join(unreached, ", ")
				}
				i.change.Ask()
			}
		}
		if ok, err := i.change.Begin("%s", what); !ok || err != nil {
			return err
		}
		if _, err := i.conn.Put(ctx, phasePath, nil, []byte(`{"Phase":"`+next+`"}`)); err != nil {
			return cli.Failf("Error changing the phase of access control: %w", err)
		}
		return i.change.Printf("%s", result)
	}
	i.change = f.Change(cmd, i.conn)
	return cmd
}
