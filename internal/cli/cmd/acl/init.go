package acl

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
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

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/outfile"
	"github.com/google/uuid"
	consulapi "github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

func (i *aclRollout) fetchPhaseUnlessConfigured(ctx context.Context) (api.ACLPhase, error) {
	p, err := i.conn.API().ACLPhase(ctx, client.Options{})
	if _, noResponse := errors.AsType[*url.Error](err); noResponse {
		return p, err
	}
	if err != nil {
		return p, cli.Failf("Error reading the ACL enforcement phase: %w", err)
	}
	if p.Configured {
		err = cli.Failf("ACLs are already enabled in the server configuration (acl.enabled), so there is nothing to " +
			"roll out. If you do not have a management token yet, run `ctl acl bootstrap`.")
	}
	return p, err
}

// aclRollout holds the state of one `ctl acl init`, `ctl acl denied` or `ctl acl enforce` run.
type aclRollout struct {
	f         *cli.Factory
	conn      *cli.Conn
	change    *cli.Change
	client    *consulapi.Client
	tokenFile string // holds the bootstrap token's secret
}

func newInitCommand(f *cli.Factory) *cobra.Command {
	i := &aclRollout{f: f}
	cmd := &cobra.Command{
		Use:   "init [options]",
		Short: "Enable ACLs on a running cluster",
		Long: `Enable ACLs on a running cluster without downtime. This command:

  - creates the initial management token and saves its SecretID to a file
  - gives every reachable agent the tokens for its node, its services and DNS
  - puts the servers in permissive mode, where requests that lack permissions
    are recorded but still allowed

Next, create tokens for your applications. Run "ctl acl denied" to see which
requests still lack permissions, then "ctl acl enforce" to start denying them.
If any agents were unreachable, run this command again.

The agent that you connect to receives its ACL tokens from this command. All
other agents fetch their tokens from a server. If the servers verify TLS
certificates, each agent's certificate must be issued for that agent's node.

If the cluster is configured with acl.enabled, use "ctl acl bootstrap" instead.`,
		Example: "ctl acl init\nctl acl init -token-out /root/management.token",
		Args:    cli.NoArguments,
	}
	cmd.Flags().StringVar(&i.tokenFile, "token-out", "", "`FILE` to save the management token to (default: a file in "+
		"the same directory as the contexts file)")
	i.conn = f.ConnectServer(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return i.runInit(cmd.Context()) }
	i.change = f.Change(cmd, i.conn)
	return cmd
}

func (i *aclRollout) runInit(ctx context.Context) (err error) {
	if i.client, err = i.conn.Client(); err != nil {
		return err
	}
	phase, err := i.fetchPhaseUnlessConfigured(ctx)
	if err != nil {
		return err
	}
	if ok, err := i.change.Begin("enable ACLs in permissive mode (nothing is denied until you run `ctl acl enforce`)"); !ok || err != nil {
		return err
	}
	if i.client, err = i.conn.Client(); err != nil { // Begin has replaced the client
		return err
	}
	if phase.Phase == "off" {
		if err := i.conn.API().SetACLPhase(ctx, "permissive"); err != nil {
			return cli.Failf("Error enabling ACLs in permissive mode: %w", err)
		}
		if err := i.change.Printf("ACLs are now in permissive mode: tokens are checked, but no requests are denied yet."); err != nil {
			return err
		}
	}
	if err := i.ensureManagementToken(ctx); err != nil {
		return err
	}
	if err := i.distributeAgentTokens(ctx); err != nil {
		return err
	}
	if phase.Phase == "enforcing" {
		return nil
	}
	return i.change.Printf("Next, create tokens for your applications (see `ctl acl token create -h`). Run `ctl acl denied` " +
		"to list requests that lack permissions, then `ctl acl enforce` to start denying them.")
}

// ensureManagementToken finds a management token or bootstraps one. The secret is saved before the token is created, so
// that it cannot be lost.
func (i *aclRollout) ensureManagementToken(ctx context.Context) error {
	if i.tokenFile == "" {
		_, contexts, err := i.f.Contexts()
		if err != nil {
			return err
		}
		if contexts == "" {
			return cli.Failf("no home directory to save the management token in; specify a file with -token-out FILE")
		}
		// Each cluster has its own file.
		self, err := i.client.Agent().Self()
		if err != nil {
			return cli.Failf("Error reading the cluster name to choose a token file: %w. Specify a file with -token-out FILE", err)
		}
		cluster := ""
		if tags, ok := self["Member"]["Tags"].(map[string]any); ok {
			cluster, _ = tags["cluster"].(string)
		}
		i.tokenFile = filepath.Join(filepath.Dir(contexts), managementTokenFileName(cluster))
	}
	stored, err := os.ReadFile(i.tokenFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return cli.Failf("Error reading the management token file: %w", err)
	}
	if i.hasManagementToken(ctx) {
		return nil
	}
	secret := strings.TrimSpace(string(stored))
	if secret != "" {
		i.conn.SetToken(secret)
		if i.hasManagementToken(ctx) {
			return nil
		}
		// An earlier run may have failed after saving the secret, or the cluster's state predates that run.
	} else {
		secret = uuid.NewString()
		if err := os.MkdirAll(filepath.Dir(i.tokenFile), 0o700); err != nil {
			return cli.Failf("Error creating the directory for the management token: %w", err)
		}
		if err := outfile.WriteBytes(i.tokenFile, []byte(secret)); err != nil {
			return cli.Failf("Error saving the management token: %w", err)
		}
	}
	if _, _, err := i.client.ACL().BootstrapWithToken(secret); err != nil {
		switch {
		case !strings.Contains(err.Error(), "bootstrap no longer allowed"):
			return cli.Failf("Error creating the management token: %w. Run the command again", err)
		case len(stored) > 0:
			return cli.Failf("The token in %s does not belong to this cluster. Choose a different file with -token-out, or "+
				"pass a management token with -token-file FILE", i.tokenFile)
		}
		_ = os.Remove(i.tokenFile) // created above, and now useless
		return cli.Failf("The initial management token already exists. Run the command again and pass that token with -token-file FILE")
	}
	i.conn.SetToken(secret)
	used, err := i.saveTokenFileInCLIContext()
	if err != nil {
		return err
	}
	hint := ". To use it, pass -token-file or set CTL_HTTP_TOKEN_FILE"
	if used != "" {
		hint = ". Context " + used + " now uses this token"
	}
	return i.change.Record(i.tokenFile, "Saved the management token, which has unrestricted access, to %s%s.", i.tokenFile, hint)
}

// managementTokenFileName returns the file name for a cluster's bootstrap token. The cluster ID comes from the agent,
// so it is escaped to prevent path traversal: the file is both read and written.
func managementTokenFileName(clusterID string) string {
	return "management-" + url.QueryEscape(clusterID[:min(8, len(clusterID))]) + ".token"
}

// hasManagementToken reports whether the connection uses a management token.
func (i *aclRollout) hasManagementToken(ctx context.Context) bool {
	self, _, err := i.client.ACL().TokenReadSelf(i.conn.QueryOptions(ctx))
	return err == nil && slices.ContainsFunc(self.Policies, func(l *consulapi.ACLLink) bool { return l.Name == "global-management" })
}

// saveTokenFileInCLIContext points the current context at the new token file, unless the context already has a token.
// It returns the name of the updated context, or "".
func (i *aclRollout) saveTokenFileInCLIContext() (string, error) {
	_, name := i.conn.Context()
	file, path, err := i.f.Contexts()
	if err != nil || name == "" {
		return "", err
	}
	c := file.Contexts[name]
	if c == nil || c.Token != "" || c.TokenFile != "" || c.TokenCommand != "" {
		return "", nil
	}
	if c.TokenFile, err = filepath.Abs(i.tokenFile); err != nil {
		return "", err
	}
	return name, file.Save(path)
}

func (i *aclRollout) tokensByDescription(q *consulapi.QueryOptions) (map[string]agentToken, error) {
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

// agentToken is a token to install on an agent.
type agentToken struct{ accessor, secret string }

// memberEndpoint returns the endpoint of a member's agent. Only localNode, the queried agent, is sent the operator's
// token. Other agents are sent credentials, because a different process or host could be at their address.
func (i *aclRollout) memberEndpoint(m *consulapi.AgentMember, localNode string) (agentconn.Endpoint, error) {
	queried, err := i.conn.Endpoints([]string{i.conn.Address()})
	if err != nil {
		return agentconn.Endpoint{}, err
	}
	if m.Name == localNode {
		return queried[0], nil // its API may listen only on that address
	}
	return i.conn.NodeEndpoint(queried[0], agentconn.Node{Name: m.Name, Address: agentconn.APIAddressOnHost(i.conn.Address(), m.Addr)})
}

// dnsTokenDescription describes the token that agents use for DNS queries.
const dnsTokenDescription = "DNS of all agents"

// distributeAgentTokens installs the required tokens on every live member.
func (i *aclRollout) distributeAgentTokens(ctx context.Context) error {
	q := i.conn.QueryOptions(ctx)
	members, err := i.client.Agent().MembersOpts(consulapi.MembersOpts{})
	if err != nil {
		return cli.Failf("Error listing cluster members: %w", err)
	}
	known, err := i.tokensByDescription(q)
	if err != nil {
		return err
	}
	dns, err := i.ensureToken(ctx, known, consulapi.ACLToken{Description: dnsTokenDescription, TemplatedPolicies: []*consulapi.ACLTemplatedPolicy{{TemplateName: "builtin/dns"}}})
	if err != nil {
		return err
	}
	localNode, _ := i.client.Agent().NodeName() // on error, the local agent is reached at its member address
	reached, missed := 0, 0
	for _, m := range members {
		if m.Status != 1 { // alive
			continue
		}
		policy, err := i.ensureAgentPolicy(ctx, m.Name, q)
		if err != nil {
			return err
		}
		token, err := i.ensureToken(ctx, known, consulapi.ACLToken{Description: agentTokenDescription(m.Name), Policies: []*consulapi.ACLLink{{Name: policy}}})
		if err != nil {
			return err
		}
		agent, err := i.memberEndpoint(m, localNode)
		if err == nil {
			tokens := map[string]agentToken{"agent": token, "config_file_service_registration": token, "dns": dns}
			err = setAgentTokens(ctx, agent, tokens, m.Name == localNode)
		}
		if err != nil {
			missed++
			err = i.change.Printf("Could not reach agent %s at %s (%v). To set its tokens, run `ctl acl init` on its host "+
				"with the management token.", m.Name, agent.Address, err)
		} else {
			reached++
			err = i.change.Record(m.Name, "Set the tokens on agent %s.", m.Name)
		}
		if err != nil {
			return err
		}
	}
	if missed > 0 {
		return cli.Failf("%d of %d agents could not be reached and might not have tokens yet.", missed, reached+missed)
	}
	return nil
}

func agentTokenDescription(node string) string { return "Agent " + node }

// ensureAgentPolicy creates a node's agent policy, or extends it with services registered since, and returns its name.
func (i *aclRollout) ensureAgentPolicy(ctx context.Context, node string, q *consulapi.QueryOptions) (string, error) {
	name := "agent-" + strings.Map(func(r rune) rune {
		if r == '-' || r == '_' || r >= '0' && r <= '9' || r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' {
			return r
		}
		return '-'
	}, node)
	if name != "agent-"+node {
		name += fmt.Sprintf("-%08x", crc32.ChecksumIEEE([]byte(node))) // sanitized names may collide
	}
	rules := []string{
		fmt.Sprintf("agent %q { policy = \"write\" }", node), fmt.Sprintf("node %q { policy = \"write\" }", node),
		`node_prefix "" { policy = "read" }`, `service_prefix "" { policy = "read" }`,
	}
	services, _, err := i.client.Catalog().NodeServiceList(node, q)
	if err != nil {
		return "", cli.Failf("Error listing the services on node %s: %w", node, err)
	}
	// The catalog also finds nodes by ID prefix, which a name such as "db" can be.
	if services != nil && services.Node != nil && strings.EqualFold(services.Node.Node, node) {
		for _, s := range services.Services {
			if s.Service != api.ConsulService { // registered by servers
				rules = append(rules, fmt.Sprintf("service %q { policy = \"write\" }", s.Service))
			}
		}
	}
	old, _, err := i.client.ACL().PolicyReadByName(name, q)
	if err != nil && !strings.Contains(err.Error(), "ACL not found") {
		return "", cli.Failf("Error reading the policy %s: %w", name, err)
	}
	if old == nil {
		_, _, err = i.client.ACL().PolicyCreate(&consulapi.ACLPolicy{Name: name, Description: "For the agent of " + node, Rules: joinSortedUniqueLines(rules)}, i.conn.WriteOptions(ctx))
	} else if all := joinSortedUniqueLines(append(strings.Split(strings.TrimSpace(old.Rules), "\n"), rules...)); all != old.Rules {
		old.Rules = all
		_, _, err = i.client.ACL().PolicyUpdate(old, i.conn.WriteOptions(ctx))
	}
	if err != nil {
		return "", cli.Failf("Failed to write the policy %s: %w", name, err)
	}
	return name, nil
}

// joinSortedUniqueLines sorts, deduplicates and joins lines.
func joinSortedUniqueLines(lines []string) string {
	slices.Sort(lines)
	return strings.Join(slices.Compact(lines), "\n") + "\n"
}

// ensureToken returns the token in byDescription that has t's description, creating it if necessary.
func (i *aclRollout) ensureToken(ctx context.Context, byDescription map[string]agentToken, t consulapi.ACLToken) (agentToken, error) {
	if found, ok := byDescription[t.Description]; ok {
		return found, nil
	}
	created, _, err := i.client.ACL().TokenCreate(&t, i.conn.WriteOptions(ctx))
	if err != nil {
		return agentToken{}, cli.Failf("Failed to create the token %q: %w", t.Description, err)
	}
	return agentToken{created.AccessorID, created.SecretID}, nil
}

const (
	// agentTimeout is the timeout per agent. Agents take a few seconds to learn that ACLs are enabled and reject tokens
	// until then; retryInterval is the delay between attempts.
	agentTimeout  = 20 * time.Second
	retryInterval = 200 * time.Millisecond
)

// setAgentTokens sets an agent's tokens, keyed by type. Secrets are sent only to a trusted address, which is one that
// the operator specified.
func setAgentTokens(ctx context.Context, agent agentconn.Endpoint, tokens map[string]agentToken, trustedAddress bool) error {
	ctx, cancel := context.WithTimeout(ctx, agentTimeout)
	defer cancel()
	for _, name := range slices.Sorted(maps.Keys(tokens)) {
		for {
			status, err := setAgentToken(ctx, agent, name, tokens[name], trustedAddress)
			if err == nil {
				break
			}
			if status != http.StatusUnauthorized {
				return err
			}
			select {
			case <-time.After(retryInterval):
			case <-ctx.Done():
				return err
			}
		}
	}
	return nil
}

// setAgentToken sets one agent token. An agent at an untrusted address receives only the accessor ID and fetches the
// secret from a server, to which it must authenticate as the node.
func setAgentToken(ctx context.Context, agent agentconn.Endpoint, tokenType string, t agentToken, trustedAddress bool) (httpStatus int, err error) {
	query := url.Values{}
	// This is not JSON, so that an agent that ignores the accessor fails instead of dropping its token.
	body := []byte("the server has the secret")
	if trustedAddress {
		body, _ = json.Marshal(map[string]string{"Token": t.secret}) // marshaling strings cannot fail
	} else {
		query.Set("accessor", t.accessor)
	}
	resp, err := agent.API().Open(ctx, http.MethodPut, "/v1/agent/token/"+tokenType, query, body)
	switch {
	case resp == nil:
		return 0, err
	case err != nil:
		statusErr, _ := errors.AsType[consulapi.StatusError](err)
		return resp.StatusCode, fmt.Errorf("status %d: %.1000s", resp.StatusCode, statusErr.Body)
	}
	return resp.StatusCode, resp.Body.Close()
}

// permissionViolation is a permission that a client's requests needed but its token lacks.
type permissionViolation struct {
	Agent            string
	Accessor, Client string
	Resource, Access string
	Names            []string
	Requests         int
	Last             time.Time
}

var violationsView = cli.View[permissionViolation]{
	Empty: "No requests lacked permissions",
	Columns: []cli.Column[permissionViolation]{
		{Name: "Client", Value: func(r permissionViolation) string { return r.Client }},
		{Name: "Token", Value: func(r permissionViolation) string { return cmp.Or(r.Accessor, "none") }},
		{Name: "Missing", Value: func(r permissionViolation) string { return r.Resource + ":" + r.Access }},
		{Name: "Names", Value: func(r permissionViolation) string { return strings.Join(r.Names, ",") }},
		{Name: "Requests", Value: func(r permissionViolation) string { return strconv.Itoa(r.Requests) }},
		{Name: "Last", Value: func(r permissionViolation) string { return r.Last.Format(time.TimeOnly) }},
		{Name: "Agent", Wide: true, Value: func(r permissionViolation) string { return r.Agent }},
	},
}

func newDeniedCommand(f *cli.Factory) *cobra.Command {
	i := &aclRollout{f: f}
	cmd := &cobra.Command{
		Aliases: []string{"refused"}, // the former name
		Use:     "denied [options]", Short: "List requests that `ctl acl enforce` would deny", Args: cli.NoArguments,
		Long: `List the requests that "ctl acl enforce" would deny, with the client address,
the token's AccessorID and the missing permission. Agents start recording these
requests when you run "ctl acl init".`,
		Example: "ctl acl denied",
	}
	out := f.Output(cmd)
	i.conn = f.ConnectServer(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if i.client, err = i.conn.Client(); err != nil {
			return err
		}
		phase, err := i.fetchPhaseUnlessConfigured(cmd.Context())
		if err != nil {
			return err
		}
		if phase.Phase == "off" {
			return cli.Failf("ACLs are disabled, so no requests are recorded. Run `ctl acl init` first.")
		}
		list, unreached, err := i.collectViolations(cmd.Context())
		if err != nil {
			return err
		}
		if phase.Phase == "enforcing" {
			fmt.Fprintln(f.Streams.Err, "ACLs are enforced, so requests that lack permissions are denied instead of recorded. "+
				"The error returned to the client identifies the token and the missing permission.")
		}
		for _, name := range unreached {
			fmt.Fprintf(f.Streams.Err, "Could not reach agent %s; any requests it recorded are not listed.\n", name)
		}
		if len(list) == 0 && len(unreached) > 0 {
			return cli.Failf("Cannot determine whether any requests would be denied, because some agents could not be " +
				"queried. Use a token with agent:read, or run this command on each of those agents.")
		}
		return cli.ShowDocument(out, violationsView, list, list, nil)
	}
	return cmd
}

// collectViolations returns the violations recorded by all agents, and the names of unreachable agents.
func (i *aclRollout) collectViolations(ctx context.Context) (list []permissionViolation, unreached []string, err error) {
	members, err := i.client.Agent().MembersOpts(consulapi.MembersOpts{})
	if err != nil {
		return nil, nil, cli.Failf("Error listing cluster members: %w", err)
	}
	localNode, _ := i.client.Agent().NodeName() // on error, the local agent is reached at its member address
	list = []permissionViolation{}
	for _, m := range members {
		if m.Status != 1 { // alive
			continue
		}
		found, err := i.fetchMemberViolations(ctx, m, localNode)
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

// fetchMemberViolations returns the violations recorded by a member's agent. localNode is the name of the queried
// agent.
func (i *aclRollout) fetchMemberViolations(ctx context.Context, m *consulapi.AgentMember, localNode string) (list []permissionViolation, err error) {
	ctx, cancel := context.WithTimeout(ctx, agentTimeout)
	defer cancel()
	agent, err := i.memberEndpoint(m, localNode)
	if err != nil {
		return nil, err
	}
	_, err = agent.API().Get(ctx, "/v1/ctl/acl/refused", client.Options{}, &list)
	return list, err
}

func newEnforceCommand(f *cli.Factory) *cobra.Command {
	i := &aclRollout{f: f}
	var undo bool
	cmd := &cobra.Command{
		Use: "enforce [options]", Short: "Start denying requests that lack permissions", Args: cli.NoArguments,
		Long: `Start denying requests that lack permissions. Run this after "ctl acl init". If
"ctl acl denied" lists any requests, you are prompted to confirm. Use -undo to
return to permissive mode, which records unauthorized requests but allows them.`,
		Example: "ctl acl enforce\nctl acl enforce -undo",
	}
	cmd.Flags().BoolVar(&undo, "undo", false, "return to permissive mode: allow and record requests that lack permissions")
	i.conn = f.ConnectServer(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		ctx := cmd.Context()
		if i.client, err = i.conn.Client(); err != nil {
			return err
		}
		phase, err := i.fetchPhaseUnlessConfigured(ctx)
		if err != nil {
			return err
		}
		if phase.Phase == "off" {
			return cli.Failf("ACLs are disabled. Run `ctl acl init` first.")
		}
		next, what, result := "enforcing", "deny requests that lack permissions", "ACLs are now enforced: requests that lack permissions are "+
			"denied. To revert, run `ctl acl enforce -undo`."
		if undo {
			next, what, result = "permissive", "allow requests that lack permissions", "ACLs are now in permissive mode: requests that lack "+
				"permissions are allowed and recorded."
		} else if phase.Phase == "permissive" {
			list, unreached, err := i.collectViolations(ctx)
			if err != nil {
				return err
			}
			if len(list)+len(unreached) > 0 {
				what += fmt.Sprintf(" (`ctl acl denied` lists %d so far", len(list))
				if len(unreached) > 0 {
					what += "; could not check " + strings.Join(unreached, ", ")
				}
				what += ")"
				i.change.RequireConfirmation()
			}
		}
		if ok, err := i.change.Begin("%s", what); !ok || err != nil {
			return err
		}
		if err := i.conn.API().SetACLPhase(ctx, next); err != nil {
			return cli.Failf("Error changing the ACL enforcement phase: %w", err)
		}
		return i.change.Printf("%s", result)
	}
	i.change = f.Change(cmd, i.conn)
	return cmd
}
