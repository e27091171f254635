package acl

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"

	ctlapi "github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// minUnused is the lowest value of -unused. The last seconds may not have been recorded yet.
const minUnused = time.Minute

// tokenUsage adds the time of the last use to the output of tokens. Without data, as from a Consul agent, the text and
// JSON formats are the same as Consul's.
type tokenUsage struct{ ctlapi.TokenUsage }

// fetch reads the usage of one token or, if accessor is "", of all.
func (u *tokenUsage) fetch(cmd *cobra.Command, conn *cli.Conn, accessor string) (err error) {
	u.TokenUsage, err = conn.API().TokenUsage(cmd.Context(), accessor, client.Options{})
	return err
}

// lookup returns the usage of a token, or nil.
func (u *tokenUsage) lookup(t *api.ACLToken) *ctlapi.TokenUse {
	if use, ok := u.Tokens[t.AccessorID]; ok {
		return &use
	}
	return nil
}

// formatLastUsed returns "" for nil.
func formatLastUsed(use *ctlapi.TokenUse) string {
	switch {
	case use == nil:
		return ""
	case !use.LastUsed.IsZero() && use.Complete:
		return use.LastUsed.String()
	case !use.LastUsed.IsZero():
		return use.LastUsed.String() + " or later"
	case use.Complete:
		return "never"
	case !use.UnusedSince.IsZero():
		return "unknown (not since " + use.UnusedSince.Truncate(time.Second).String() + ")"
	default:
		return "unknown"
	}
}

// tokenWithUsage is the JSON form of a token.
type tokenWithUsage struct {
	*api.ACLToken
	Usage *ctlapi.TokenUse `json:",omitempty"`
}

// resourceType returns the type of tokens, with output that includes what u has fetched last.
func (u *tokenUsage) resourceType() *resourceType[api.ACLToken] {
	o := *tokens
	o.writeText = func(w io.Writer, t *api.ACLToken, meta bool) { printTokenWithUsage(w, t, u.lookup(t), meta) }
	o.objectJSON = func(t *api.ACLToken) any { return tokenWithUsage{t, u.lookup(t)} }
	o.listJSON = o.objectJSON
	lastUsed := func(t *api.ACLToken) string {
		use := u.Tokens[t.AccessorID]
		return formatLastUsed(&use)
	}
	o.columns = append(slices.Clone(o.columns), cli.Column[*api.ACLToken]{Name: "LastUsed", Value: lastUsed})
	return &o
}

func newTokenListCommand(f *cli.Factory) *cobra.Command {
	var usage tokenUsage
	var unused time.Duration
	o := usage.resourceType()
	o.refineList = func(cmd *cobra.Command, conn *cli.Conn, list []*api.ACLToken) ([]*api.ACLToken, error) {
		switch err := usage.fetch(cmd, conn, ""); {
		case unused == 0:
			return list, nil // after an error, the usage is unknown
		case client.StatusCode(err) == http.StatusNotFound:
			return nil, cli.FailKindf(failure.Unsupported,
				"the agent or its servers do not support -unused; upgrade them to this version of ctl")
		case err != nil:
			return nil, cli.Failf("cannot read when the tokens were last used: %w", err)
		}
		return usage.selectUnused(cmd, list, time.Now().Add(-unused)), nil
	}
	cmd := o.newListCommand(f)
	cmd.Long = `List all tokens and when each was last used, in any datacenter. The time is
updated at most once an hour. -unused lists only the tokens that are known to be
unused, so it omits those whose usage in that period is unknown, and those that
were created in it.`
	cmd.Example += "\nctl acl token list -unused 2160h -o table   # not used for 90 days"
	cmd.Flags().DurationVar(&unused, "unused", 0, "list only tokens that have not been used for this `DURATION`")
	list := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("unused") && unused < minUnused {
			return cli.Usagef(cmd, "invalid -unused %v: must be at least %v", unused, minUnused)
		}
		return list(cmd, args)
	}
	return cmd
}

// selectUnused returns the tokens that are known to be unused since cutoff, and warns if that is unknown for others.
func (u *tokenUsage) selectUnused(cmd *cobra.Command, list []*api.ACLToken, cutoff time.Time) []*api.ACLToken {
	unknown := 0
	list = slices.DeleteFunc(list, func(t *api.ACLToken) bool {
		use := u.Tokens[t.AccessorID]
		unused := !use.UnusedSince.IsZero() && use.UnusedSince.Before(cutoff)
		if !unused && !use.Complete && use.LastUsed.Before(cutoff) && t.CreateTime.Before(cutoff) {
			unknown++
		}
		return !unused
	})
	if unknown > 0 {
		reason := "tracking starts when all servers are upgraded, and restarts after a snapshot restore"
		if len(u.MissingDatacenters) > 0 {
			reason = "no data from " + strings.Join(u.MissingDatacenters, ", ") +
				"; the datacenter must be reachable and upgraded, and your token must be global"
		}
		cli.Warnf(cmd, "omitted %s with unknown usage in this period: %s",
			cli.Pluralize(unknown, "token", "tokens"), reason)
	}
	return list
}
