package acl

import "time"

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file rows.go -o rows_gen.go -io=false -tests=false

// Policy is a row of the table of policies. Rows are immutable. The JSON members, their names and their order are
// those of the public API.
type Policy struct {
	ID          string `msg:"i"`
	Name        string `msg:"n"`
	Description string `msg:"d,omitempty"`
	// Rules is the text as the client has written it.
	Rules string `msg:"r,omitempty"`
	// Datacenters contains the datacenters in which the policy has effect; empty means all.
	Datacenters []string `msg:"c,omitempty" json:",omitempty"`
	CreateIndex uint64   `msg:"x"`
	ModifyIndex uint64   `msg:"m"`
}

// Link names a policy or role. Rows contain only the ID, because the name can change.
type Link struct {
	ID   string `msg:"i,omitempty"`
	Name string `msg:"n,omitempty"`
}

// ServiceIdentity stands for the rules that an instance of a service needs.
type ServiceIdentity struct {
	ServiceName string   `msg:"n"`
	Datacenters []string `msg:"c,omitempty" json:",omitempty"`
}

// NodeIdentity stands for the rules that an agent needs.
type NodeIdentity struct {
	NodeName   string `msg:"n"`
	Datacenter string `msg:"c"`
}

// TemplatedPolicy stands for the rules of a built-in template.
type TemplatedPolicy struct {
	TemplateName      string             `msg:"t"`
	TemplateVariables *TemplateVariables `msg:"v" json:",omitempty"`
	Datacenters       []string           `msg:"c,omitempty" json:",omitempty"`
}

// TemplateVariables contains the values that a template needs.
type TemplateVariables struct {
	Name string `msg:"n,omitempty" json:",omitempty"`
}

// Grants is everything from which a token or role has its rules.
type Grants struct {
	Policies          []Link            `msg:"p,omitempty" json:",omitempty"`
	Roles             []Link            `msg:"r,omitempty" json:",omitempty"` // only of tokens
	ServiceIdentities []ServiceIdentity `msg:"s,omitempty" json:",omitempty"`
	NodeIdentities    []NodeIdentity    `msg:"n,omitempty" json:",omitempty"`
	TemplatedPolicies []TemplatedPolicy `msg:"t,omitempty" json:",omitempty"`
}

// Role is a row of the table of roles.
type Role struct {
	ID          string `msg:"i"`
	Name        string `msg:"n"`
	Description string `msg:"d,omitempty"`
	Grants      Grants `msg:"g"`
	CreateIndex uint64 `msg:"x"`
	ModifyIndex uint64 `msg:"m"`
}

// Token is a row of the table of tokens.
type Token struct {
	AccessorID  string `msg:"a"`
	SecretID    string `msg:"s"`
	Description string `msg:"d,omitempty"`
	Grants      Grants `msg:"g"`
	Local       bool   `msg:"l,omitempty"`
	// AuthMethod is the method of the login that created the token, or "".
	AuthMethod string `msg:"h,omitempty"`
	// Expires and Created are Unix times in nanoseconds. Expires is 0 if the token does not expire.
	Expires     int64  `msg:"e,omitempty"`
	Created     int64  `msg:"t"`
	CreateIndex uint64 `msg:"x"`
	ModifyIndex uint64 `msg:"m"`
}

// AuthMethod is a row of the table of auth methods.
type AuthMethod struct {
	Name        string        `msg:"n"`
	Type        string        `msg:"t"`
	DisplayName string        `msg:"y,omitempty"`
	Description string        `msg:"d,omitempty"`
	MaxTokenTTL time.Duration `msg:"l,omitempty"`
	// TokenLocality is "local", "global" or "", which is local.
	TokenLocality string `msg:"o,omitempty"`
	// Config is the JSON of the settings for this type.
	Config      []byte `msg:"c,omitempty"`
	CreateIndex uint64 `msg:"x"`
	ModifyIndex uint64 `msg:"m"`
}

// BindingRule is a row of the table of binding rules, which give rights to the tokens of logins.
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

// State is the only row of the table with the state of access control as a whole.
type State struct {
	// Bootstrapped is the index of the last log entry that created a first management token; 0 for none.
	Bootstrapped uint64 `msg:"b"`
}

// Introduction is the only row of the table with the phase in which a running cluster introduces access control. A
// restored snapshot does not change it: one from before the introduction would open the cluster.
type Introduction struct {
	Phase Phase `msg:"p"`
}

// Phase is how far a running cluster has introduced access control. Agents with acl.enabled in their configuration
// ignore it.
type Phase uint8

// The phases. Their numbers are stored in the log and never reused.
const (
	// Off: every request may do everything.
	Off Phase = iota
	// Permissive: tokens have their rights, but requests without the necessary ones are allowed and recorded. Only the
	// rights to read and write ACLs are required.
	Permissive
	// Enforcing: requests without the necessary rights are refused.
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

// PolicyChange is the body of the log entry that creates a policy, replaces one, or deletes one.
type PolicyChange struct {
	Op     Op     `msg:"o"`
	Policy Policy `msg:"p"`
}

// RoleChange is the body of the log entry that creates a role, replaces one, or deletes one.
type RoleChange struct {
	Op   Op   `msg:"o"`
	Role Role `msg:"r"`
}

// TokenChange is the body of the log entry that creates a token, or replaces one.
type TokenChange struct {
	Op    Op    `msg:"o"`
	Token Token `msg:"t"`
}

// TokenEnd is the body of the log entry that deletes tokens. Those that do not exist are ignored.
type TokenEnd struct {
	Accessors []string `msg:"a"`
}

// AuthMethodChange is the body of the log entry that writes an auth method, or deletes one.
type AuthMethodChange struct {
	Op     Op         `msg:"o"`
	Method AuthMethod `msg:"h"`
}

// BindingRuleChange is the body of the log entry that creates a binding rule, replaces one, or deletes one.
type BindingRuleChange struct {
	Op   Op          `msg:"o"`
	Rule BindingRule `msg:"r"`
}

// Checked is the body of the log entry that makes one change if the object has not changed since a client read it.
type Checked struct {
	// Index is the ModifyIndex that the object must have.
	Index uint64 `msg:"x"`

	// One of the changes is set.

	Policy *PolicyChange     `msg:"p"`
	Role   *RoleChange       `msg:"r"`
	Method *AuthMethodChange `msg:"h"`
}

// Copy is the body of the log entry with which a datacenter copies changes of the primary datacenter. Rows have the indexes
// of this datacenter.
type Copy struct {
	// Removed contains rows that the primary datacenter no longer has. They are removed before others are written.
	Removed  []Removed         `msg:"d,omitempty"`
	Policies []Policy          `msg:"p,omitempty"`
	Roles    []Role            `msg:"r,omitempty"`
	Methods  []MethodWithRules `msg:"h,omitempty"`
	Tokens   []Token           `msg:"t,omitempty"`
	// Bootstrapped is set when the copy contains the tokens of a bootstrapped cluster, so that this one cannot be bootstrapped.
	Bootstrapped bool `msg:"b,omitempty"`
}

// Removed identifies a row in a Copy.
type Removed struct {
	Table string `msg:"t"`
	Key   string `msg:"k"`
}

// MethodWithRules is an auth method for global tokens with its binding rules. They are copied together: a rule must not come
// to belong to another method with the same name.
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
