package acl

import "time"

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file rows.go -o rows_gen.go -io=false -tests=false

// Policy is a row of the policies table. Rows are immutable. The JSON fields, their names and their order match the
// public API.
type Policy struct {
	ID          string `msg:"i"`
	Name        string `msg:"n"`
	Description string `msg:"d,omitempty"`
	// Rules is the rule text as the client wrote it.
	Rules string `msg:"r,omitempty"`
	// Datacenters lists the datacenters in which the policy applies; empty means all.
	Datacenters []string `msg:"c,omitempty" json:",omitempty"`
	CreateIndex uint64   `msg:"x"`
	ModifyIndex uint64   `msg:"m"`
}

// Link names a policy or role. Rows contain only the ID, because the name can change.
type Link struct {
	ID   string `msg:"i,omitempty"`
	Name string `msg:"n,omitempty"`
}

// ServiceIdentity grants the rules that a service instance needs.
type ServiceIdentity struct {
	ServiceName string   `msg:"n"`
	Datacenters []string `msg:"c,omitempty" json:",omitempty"`
}

// NodeIdentity grants the rules that an agent needs.
type NodeIdentity struct {
	NodeName   string `msg:"n"`
	Datacenter string `msg:"c"`
}

// TemplatedPolicy grants the rules of a built-in template.
type TemplatedPolicy struct {
	TemplateName      string             `msg:"t"`
	TemplateVariables *TemplateVariables `msg:"v" json:",omitempty"`
	Datacenters       []string           `msg:"c,omitempty" json:",omitempty"`
}

// TemplateVariables contains the values that a template needs.
type TemplateVariables struct {
	Name string `msg:"n,omitempty" json:"name,omitempty"`
}

// Grants contains all sources of a token's or role's rules.
type Grants struct {
	Policies          []Link            `msg:"p,omitempty" json:",omitempty"`
	Roles             []Link            `msg:"r,omitempty" json:",omitempty"` // tokens only
	ServiceIdentities []ServiceIdentity `msg:"s,omitempty" json:",omitempty"`
	NodeIdentities    []NodeIdentity    `msg:"n,omitempty" json:",omitempty"`
	TemplatedPolicies []TemplatedPolicy `msg:"t,omitempty" json:",omitempty"`
}

// Role is a row of the roles table.
type Role struct {
	ID          string `msg:"i"`
	Name        string `msg:"n"`
	Description string `msg:"d,omitempty"`
	Grants      Grants `msg:"g"`
	CreateIndex uint64 `msg:"x"`
	ModifyIndex uint64 `msg:"m"`
}

// Token is a row of the tokens table.
type Token struct {
	AccessorID  string `msg:"a"`
	SecretID    string `msg:"s"`
	Description string `msg:"d,omitempty"`
	Grants      Grants `msg:"g"`
	Local       bool   `msg:"l,omitempty"`
	// AuthMethod is the method of the login that created the token, or "".
	AuthMethod string `msg:"h,omitempty"`
	// Expires and Created are Unix times in nanoseconds. Expires is 0 if the token does not expire.
	Expires int64 `msg:"e,omitempty"`
	Created int64 `msg:"t"`
	// ExpiresText is the expiration time as the client wrote it, if that differs from Expires in UTC. Log format 7.
	ExpiresText string `msg:"w,omitempty" json:"-"`
	CreateIndex uint64 `msg:"x"`
	ModifyIndex uint64 `msg:"m"`
}

// TokenUse is a row of the token uses table: the last recorded use of a token in this datacenter.
type TokenUse struct {
	Accessor string `msg:"a"`
	// At is a Unix time in nanoseconds.
	At int64 `msg:"t"`
}

// UseTracking is the singleton row that says for how long the token uses table is complete.
type UseTracking struct {
	// Since is a Unix time in nanoseconds, or TrackedAlways.
	Since int64 `msg:"s"`
}

// TokenUses is the body of the log entry that records uses. Those that are not due are ignored.
type TokenUses struct {
	Uses []TokenUse `msg:"u,omitempty"`
	// Since becomes UseTracking.Since if tracking has not begun.
	Since int64 `msg:"s"`
}

// AuthMethod is a row of the auth methods table.
type AuthMethod struct {
	Name        string        `msg:"n"`
	Type        string        `msg:"t"`
	DisplayName string        `msg:"y,omitempty"`
	Description string        `msg:"d,omitempty"`
	MaxTokenTTL time.Duration `msg:"l,omitempty"`
	// TokenLocality is "local", "global" or "", which is local.
	TokenLocality string `msg:"o,omitempty"`
	// Config is the type-specific configuration, as JSON.
	Config      []byte `msg:"c,omitempty"`
	CreateIndex uint64 `msg:"x"`
	ModifyIndex uint64 `msg:"m"`
}

// BindingRule is a row of the binding rules table. Binding rules grant permissions to tokens created by a login.
type BindingRule struct {
	ID          string             `msg:"i"`
	Description string             `msg:"d,omitempty"`
	AuthMethod  string             `msg:"h"`
	Selector    string             `msg:"s,omitempty"`
	BindType    string             `msg:"t"`
	BindName    string             `msg:"n,omitempty"`
	BindVars    *TemplateVariables `msg:"v" json:",omitempty"`
	CreateIndex uint64             `msg:"x"`
	ModifyIndex uint64             `msg:"m"`
}

// State is the singleton row with the global ACL state.
type State struct {
	// Bootstrapped is the index of the last log entry that created a first management token; 0 for none.
	Bootstrapped uint64 `msg:"b"`
}

// Rollout is the singleton row with the phase of enabling ACLs on a running cluster. A snapshot restore does not change
// it: a snapshot from before the rollout would leave the cluster unprotected.
type Rollout struct {
	Phase Phase `msg:"p"`
}

// Phase is the stage of the ACL rollout on a running cluster. Agents with acl.enabled in their configuration ignore it.
type Phase uint8

// The phases. Their numbers are stored in the log and never reused.
const (
	// Off allows every request.
	Off Phase = iota
	// Permissive evaluates tokens, but allows and records requests that lack permission. Only acl:read and acl:write
	// are enforced.
	Permissive
	// Enforcing denies requests that lack permission.
	Enforcing
)

// PhaseChange is the body of the log entry that changes the phase. Start creates the built-in objects.
type PhaseChange struct {
	Phase Phase `msg:"p"`
	Start Start `msg:"s"`
}

// Start is the body of the log entry that creates the built-in policies and the anonymous token, if they are missing.
type Start struct {
	// Time is the time of the proposal, a Unix time in nanoseconds.
	Time int64 `msg:"t"`
	// Management is a management token to create if no token has its secret; its SecretID is "" for none.
	Management Token `msg:"m"`
}

// Bootstrap is the body of the log entry that creates the first management token.
type Bootstrap struct {
	Token Token `msg:"t"`
	// Reset is the index that permits another bootstrap; 0 for the first one.
	Reset uint64 `msg:"r,omitempty"`
}

// PolicyChange is the body of the log entry that creates, replaces or deletes a policy.
type PolicyChange struct {
	Op     Op     `msg:"o"`
	Policy Policy `msg:"p"`
	// TrailingSlash allows a name that ends with a slash. Log format 7.
	TrailingSlash bool `msg:"s,omitempty"`
}

// RoleChange is the body of the log entry that creates, replaces or deletes a role.
type RoleChange struct {
	Op   Op   `msg:"o"`
	Role Role `msg:"r"`
}

// TokenChange is the body of the log entry that creates a token, or replaces one.
type TokenChange struct {
	Op    Op    `msg:"o"`
	Token Token `msg:"t"`
}

// TokenDeletion is the body of the log entry that deletes tokens. Those that do not exist are ignored.
type TokenDeletion struct {
	Accessors []string `msg:"a"`
}

// AuthMethodChange is the body of the log entry that writes an auth method, or deletes one.
type AuthMethodChange struct {
	Op     Op         `msg:"o"`
	Method AuthMethod `msg:"h"`
}

// BindingRuleChange is the body of the log entry that creates, replaces or deletes a binding rule.
type BindingRuleChange struct {
	Op   Op          `msg:"o"`
	Rule BindingRule `msg:"r"`
}

// CASChange is the body of the log entry that makes a check-and-set change: it applies only if the object has not
// changed since a client read it.
type CASChange struct {
	// Index is the ModifyIndex that the object must have.
	Index uint64 `msg:"x"`

	// One of the changes is set.

	Policy *PolicyChange     `msg:"p"`
	Role   *RoleChange       `msg:"r"`
	Method *AuthMethodChange `msg:"h"`
}

// ReplicationBatch is the body of the log entry that replicates changes from the primary datacenter. Rows get this
// datacenter's indexes.
type ReplicationBatch struct {
	// Removed contains rows that the primary datacenter no longer has. They are removed before others are written.
	Removed  []RemovedRow      `msg:"d,omitempty"`
	Policies []Policy          `msg:"p,omitempty"`
	Roles    []Role            `msg:"r,omitempty"`
	Methods  []MethodWithRules `msg:"h,omitempty"`
	Tokens   []Token           `msg:"t,omitempty"`
	// Bootstrapped is set when the replica contains the tokens of a bootstrapped cluster, so that this one cannot be
	// bootstrapped.
	Bootstrapped bool `msg:"b,omitempty"`
}

// RemovedRow identifies a row to delete in a ReplicationBatch.
type RemovedRow struct {
	Table string `msg:"t"`
	Key   string `msg:"k"`
}

// MethodWithRules is an auth method for global tokens with its binding rules. They are replicated together: a rule must
// not end up attached to another method with the same name.
type MethodWithRules struct {
	Method AuthMethod    `msg:"h"`
	Rules  []BindingRule `msg:"r,omitempty"`
}

// Op is what a log entry does with a row.
type Op uint8

// The operations. Their numbers are stored in the log and never reused.
const (
	Create Op = iota + 1
	Update
	Delete
)
