package aclapi

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// newManagementToken returns a token with all permissions.
func newManagementToken(secret, description string) acl.Token {
	return acl.Token{
		AccessorID: uuid.NewString(), SecretID: secret, Description: description, Created: time.Now().UnixNano(),
		Grants: acl.Grants{Policies: []acl.Link{{ID: acl.ManagementPolicy}}},
	}
}

// handleBootstrap creates the first management token. It needs no token.
func (a *aclAPI) handleBootstrap(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if a.IsSecondary() {
		return nil, failure.Newf(failure.Invalid, "%s: this secondary datacenter replicates its tokens; bootstrap ACLs in the "+
			"primary datacenter, %s", failure.TextACLDisabled, a.Primary)
	}
	var b struct{ BootstrapSecret string }
	if len(r.Body) > 0 {
		if err := r.DecodeStrict("Request decoding failed", &b); err != nil {
			return nil, err
		}
	}
	reset, err := a.readBootstrapResetIndex()
	if err != nil {
		return nil, err
	}
	tx, _ := a.DB.Read()
	last, err := acl.LastBootstrapIndex(tx)
	if err != nil {
		return nil, err
	}
	// A configured management token counts before the leader has created it, or an attacker could bootstrap first.
	if reset == 0 && (last != 0 || a.Enabled && a.InitialManagement != "") {
		return nil, acl.BootstrapDeniedError(last)
	}
	secret := cmp.Or(b.BootstrapSecret, uuid.NewString())
	if len(secret) != 36 {
		return nil, failure.New(failure.Invalid, "uuid string is wrong length")
	}
	if err := uuid.Validate(secret); err != nil {
		return nil, failure.Newf(failure.Invalid, "BootstrapSecret: %w", err)
	}
	t := newManagementToken(secret, "Bootstrap Token (Global Management)")
	if err := a.applyCommand(ctx, acl.TypeBootstrap, &acl.Bootstrap{Token: t, Reset: reset}); err != nil {
		return nil, err
	}
	if reset != 0 {
		if err := os.Remove(a.resetFilePath()); err != nil {
			a.Logger.Warn("failed to remove the ACL bootstrap reset file; remove it manually", "error", err)
		}
	}
	resp, err := a.readBackTokenResponse(ctx, t.AccessorID)
	if err != nil {
		return nil, err
	}
	resp.Body = struct {
		ID string
		tokenJSON
	}{t.SecretID, resp.Body.(tokenJSON)}
	return resp, nil
}

func (a *aclAPI) resetFilePath() string { return filepath.Join(a.DataDir, ResetFile) }

// readBootstrapResetIndex returns the index in ResetFile, or 0 if there is no such file.
func (a *aclAPI) readBootstrapResetIndex() (uint64, error) {
	if a.DataDir == "" {
		return 0, nil
	}
	b, err := os.ReadFile(a.resetFilePath())
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, failure.Newf(failure.Internal, "read the ACL bootstrap reset file: %w", err)
	}
	index, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64)
	if err != nil {
		return 0, failure.Newf(failure.Invalid, "%s must contain the numeric reset index from the last bootstrap error", a.resetFilePath())
	}
	return index, nil
}

const (
	// expiryBatch is the maximum number of tokens that one log entry deletes.
	expiryBatch = 1024
	// expiryInterval is the maximum time that expired tokens stay in the state. They grant nothing in the meantime.
	expiryInterval = time.Minute
)

// initACLsAndReapTokens creates the built-in objects if ACLs are enabled (otherwise the first phase change does), and
// then periodically deletes expired tokens.
func (a *aclAPI) initACLsAndReapTokens(ctx context.Context) error {
	start := acl.Start{Time: time.Now().UnixNano()}
	if a.InitialManagement != "" && !a.IsSecondary() {
		start.Management = newManagementToken(a.InitialManagement, "Initial Management Token")
	}
	if a.Enabled {
		if err := a.trackUsesFromStart(ctx); err != nil {
			return err
		}
		if err := a.createInitialTokens(ctx); err != nil {
			return err
		}
		if err := a.applyCommand(ctx, acl.TypeStart, &start); err != nil {
			return err
		}
	}
	ticker := time.NewTicker(expiryInterval)
	defer ticker.Stop()
	for {
		if err := a.deleteExpiredTokens(ctx, time.Now()); err != nil {
			return err
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// trackUsesFromStart records that a datacenter without tokens has missed no use of one. Otherwise tracking begins with
// the first use, and a new datacenter would make the earlier usage of all global tokens unknown.
func (a *aclAPI) trackUsesFromStart(ctx context.Context) error {
	tx, _ := a.DB.Read()
	if n, err := tx.Len(acl.TableTokens); n > 0 || err != nil {
		return err
	}
	err := a.applyCommand(ctx, acl.TypeTokenUses, &acl.TokenUses{Since: acl.TrackedAlways})
	if failure.Is(err, failure.Unsupported) { // a server runs an older version
		return nil
	}
	return err
}

// createInitialTokens creates the tokens of InitialAgents and InitialPrometheus. The management token is created after
// them: once it exists, the next leader does not recreate a token that an operator has deleted.
func (a *aclAPI) createInitialTokens(ctx context.Context) error {
	if a.InitialManagement == "" || a.IsSecondary() {
		return nil
	}
	tx, _ := a.DB.Read()
	if last, err := acl.LastBootstrapIndex(tx); last != 0 || err != nil {
		return err
	}
	for _, node := range slices.Sorted(maps.Keys(a.InitialAgents)) {
		secret := a.InitialAgents[node]
		if old, _, err := acl.TokenBySecret(nil, tx, secret); old != nil || err != nil {
			if err != nil {
				return err
			}
			continue // a previous leader was interrupted
		}
		t := acl.Token{
			AccessorID: uuid.NewString(), SecretID: secret, Description: "Agent " + node, Created: time.Now().UnixNano(),
			Grants: acl.Grants{
				NodeIdentities:    []acl.NodeIdentity{{NodeName: node, Datacenter: a.Datacenter}},
				TemplatedPolicies: []acl.TemplatedPolicy{{TemplateName: "builtin/dns"}},
			},
		}
		err := a.applyCommand(ctx, acl.TypeToken, &acl.TokenChange{Op: acl.Create, Token: t})
		if failure.KindOf(err) == failure.Invalid {
			a.Logger.Error("failed to create agent token; fix acl.tokens.initial_agents, or run `ctl acl token create`", "node", node, "error", err)
		} else if err != nil {
			return err
		}
	}
	err := a.createInitialPrometheusToken(ctx)
	if failure.KindOf(err) == failure.Invalid {
		a.Logger.Error("failed to create Prometheus token; fix acl.tokens.initial_prometheus", "error", err)
		return nil
	}
	return err
}

// createInitialPrometheusToken creates the token of InitialPrometheus and its policy. A previous leader may have
// created either.
func (a *aclAPI) createInitialPrometheusToken(ctx context.Context) error {
	if a.InitialPrometheus == "" {
		return nil
	}
	tx, _ := a.DB.Read()
	if old, _, err := acl.TokenBySecret(nil, tx, a.InitialPrometheus); old != nil || err != nil {
		return err
	}
	policy, _, err := acl.PolicyByName(nil, tx, api.PrometheusPolicyName)
	if err != nil {
		return err
	}
	if policy == nil {
		policy = &acl.Policy{ID: uuid.NewString(), Name: api.PrometheusPolicyName, Rules: api.PrometheusPolicyRules}
		if err := a.applyCommand(ctx, acl.TypePolicy, &acl.PolicyChange{Op: acl.Create, Policy: *policy}); err != nil {
			return err
		}
	}
	return a.applyCommand(ctx, acl.TypeToken, &acl.TokenChange{Op: acl.Create, Token: acl.Token{
		AccessorID:  uuid.NewString(),
		SecretID:    a.InitialPrometheus,
		Description: api.PrometheusTokenDescription,
		Created:     time.Now().UnixNano(),
		Grants:      acl.Grants{Policies: []acl.Link{{ID: policy.ID}}},
	}})
}

func (a *aclAPI) deleteExpiredTokens(ctx context.Context, now time.Time) error {
	tx, _ := a.DB.Read()
	tokens, _, err := acl.Tokens(nil, tx)
	if err != nil {
		return err
	}
	var expired []string
	for _, t := range tokens {
		if t.Expired(now) {
			expired = append(expired, t.AccessorID)
		}
	}
	for len(expired) > 0 {
		n := min(len(expired), expiryBatch)
		if err := a.applyCommand(ctx, acl.TypeDeleteTokens, &acl.TokenDeletion{Accessors: expired[:n]}); err != nil {
			return err
		}
		expired = expired[n:]
	}
	return nil
}
