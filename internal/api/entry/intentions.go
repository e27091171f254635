package entry

// ServiceIntentions contains the rules about who may call a service. Its name is that of the service, or "*" for all
// services.
type ServiceIntentions struct {
	Head
	Sources []*Source
	JWT     *IntentionJWT `json:",omitempty"`
	Tail
}

// Source is a rule for one calling service, or for all that no other rule of the entry names.
type Source struct {
	// Name is a service or "*".
	Name string
	// Action is allow, deny, or "" if there are Permissions.
	Action string `json:",omitempty"`
	// Permissions decide about each request. The first matching one is used.
	Permissions []*Permission `json:",omitempty"`
	// Precedence and Type are computed. Higher rules come first.
	Precedence int `entry:"computed"`
	// The fields whose names begin with Legacy are only set for rules that were created with an identifier.
	LegacyID    string `json:",omitempty" entry:"computed"`
	Type        string
	Description string `json:",omitempty"`
	// Peer is the cluster of the calling service, or "" for this one.
	Peer             string            `json:",omitempty"`
	LegacyMeta       map[string]string `json:",omitempty" entry:"computed"`
	LegacyCreateTime *Time             `json:",omitempty" entry:"computed"`
	LegacyUpdateTime *Time             `json:",omitempty" entry:"computed"`
}

// Permission allows or denies the requests that match.
type Permission struct {
	Action string
	HTTP   *PermissionHTTP `json:",omitempty"`
	JWT    *IntentionJWT   `json:",omitempty"`
}

// PermissionHTTP matches requests that meet all conditions. At most one of the paths is set.
type PermissionHTTP struct {
	PathExact  string        `json:",omitempty"`
	PathPrefix string        `json:",omitempty"`
	PathRegex  string        `json:",omitempty"`
	Header     []HeaderMatch `json:",omitempty"`
	Methods    []string      `json:",omitempty"`
}

// IntentionJWT lists the JSON Web Tokens of which a request must have one.
type IntentionJWT struct {
	Providers []*IntentionJWTProvider `json:",omitempty"`
}

// IntentionJWTProvider names a JWTProvider, and the claims that its tokens must contain.
type IntentionJWTProvider struct {
	Name         string         `json:",omitempty"`
	VerifyClaims []*VerifyClaim `json:",omitempty"`
}

// VerifyClaim is a claim that a token must contain. Path leads to it.
type VerifyClaim struct {
	Path  []string `json:",omitempty"`
	Value string   `json:",omitempty"`
}
