package entry

// ServiceIntentions contains the intentions for a destination service. Its name is the service's name, or "*" for all
// services.
type ServiceIntentions struct {
	Head
	Sources []*Source
	JWT     *IntentionJWT `json:",omitempty"`
	Tail
}

// Source is the intention for one source service, or for all that no other source in the entry names.
type Source struct {
	// Name is a service or "*".
	Name string
	// Action is allow, deny, or "" if there are Permissions.
	Action string `json:",omitempty"`
	// Permissions are evaluated for each request. The first match applies.
	Permissions []*Permission `json:",omitempty"`
	// Precedence and Type are computed. Sources are sorted by descending precedence.
	Precedence int `entry:"computed"`
	// The Legacy fields are set only for intentions that were created with an ID. A write of the whole entry removes
	// them, but fails if LegacyMeta is set.
	LegacyID    string `json:",omitempty" entry:"computed"`
	Type        string
	Description string `json:",omitempty"`
	// Peer is the source service's cluster, or "" for the local one.
	Peer string `json:",omitempty"`
	// SamenessGroup must be empty, as in Consul Community Edition.
	SamenessGroup    string            `json:",omitempty"`
	LegacyMeta       map[string]string `json:",omitempty"`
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

// IntentionJWT lists JWT providers; a request must carry a token from one of them.
type IntentionJWT struct {
	Providers []*IntentionJWTProvider `json:",omitempty"`
}

// IntentionJWTProvider names a JWTProvider, and the claims that its tokens must contain.
type IntentionJWTProvider struct {
	Name         string         `json:",omitempty"`
	VerifyClaims []*VerifyClaim `json:",omitempty"`
}

// VerifyClaim is a claim that a token must contain at Path.
type VerifyClaim struct {
	Path  []string `json:",omitempty"`
	Value string   `json:",omitempty"`
}
