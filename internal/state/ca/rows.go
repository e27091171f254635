package ca

import "time"

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file rows.go -o rows_gen.go -io=false -tests=false

// Root is a current or former CA root certificate. Times are Unix seconds. It is not modified after it has been stored.
type Root struct {
	// ID is the SHA-1 of the certificate, in hexadecimal with colons.
	ID   string `msg:"id"`
	Name string `msg:"n"`
	// Serial is the certificate's serial number.
	Serial uint64 `msg:"s"`
	// SigningKeyID is the subject key id, in hexadecimal with colons.
	SigningKeyID string `msg:"k"`
	NotBefore    int64  `msg:"nb"`
	NotAfter     int64  `msg:"na"`
	// Cert is the certificate in PEM format. Intermediates are cross-signed certificates in PEM format, with which
	// clients that trust only an earlier root can verify this one; they are sent after every leaf.
	Cert          string   `msg:"p"`
	Intermediates []string `msg:"i,omitempty"`
	// Signing is the intermediate certificate that signs leaves in a secondary datacenter, in PEM
	// format, and is sent after every leaf, before Intermediates. "" means that the root signs them
	// itself. SigningKeyID is the id of the key that signs.
	Signing string `msg:"sg,omitempty"`
	// ClusterID is the ID of the cluster that created the root, if it differs from Config.ClusterID: this datacenter
	// had its own root before it was federated with another one.
	ClusterID string `msg:"ci,omitempty"`
	// Active is true for the root that signs certificates.
	Active  bool   `msg:"a,omitempty"`
	KeyType string `msg:"kt"`
	KeyBits int    `msg:"kb"`
	// RotatedOut is the time at which another root replaced it; zero for the active one.
	RotatedOut int64 `msg:"ro,omitempty"`
	// LeafTTL is the longest leaf TTL that was configured while this root was active.
	LeafTTL     time.Duration `msg:"lt"`
	CreateIndex uint64        `msg:"c"`
	ModifyIndex uint64        `msg:"m"`
}

// Settings are the CA settings.
type Settings struct {
	LeafTTL         time.Duration `msg:"lt"`
	IntermediateTTL time.Duration `msg:"it"`
	RootTTL         time.Duration `msg:"rt"`
	// KeyType is KeyEC or KeyRSA, and KeyBits the size, for new roots.
	KeyType string `msg:"kt"`
	KeyBits int    `msg:"kb"`
	// RequestsPerSecond limits the CSRs signed per second on the leader; 0 means no limit.
	RequestsPerSecond float64 `msg:"rs"`
	// RequestsAtOnce limits the CSRs signed concurrently; 0 means no limit.
	RequestsAtOnce int `msg:"rc"`
	// RootCert is the root certificate given by an operator, in PEM format; "" if the cluster
	// created its own.
	RootCert string `msg:"p,omitempty"`
	// ForceWithoutCrossSigning allows a new root to become active without being cross-signed by a previous one.
	ForceWithoutCrossSigning bool `msg:"f,omitempty"`
	// Chosen has a bit for each setting that an operator has set, for settings that the API returns
	// only in this case: ChosenKeyType and so on.
	Chosen uint8 `msg:"ch,omitempty"`
	// State is the state of the provider, as a JSON object of strings; "" if empty. The built-in
	// provider does not use it.
	State string `msg:"st,omitempty"`
	// Written is the JSON object from which the settings were parsed, without secrets; "" if Config can derive it.
	Written string `msg:"w,omitempty"`
}

// Config is the singleton row with the CA's cluster ID and settings.
type Config struct {
	// ClusterID is a UUID created with the first root; the trust domain is derived from it.
	ClusterID   string   `msg:"id"`
	Settings    Settings `msg:"s"`
	CreateIndex uint64   `msg:"c"`
	ModifyIndex uint64   `msg:"m"`
}

// Key is the private key of the active root. The table has at most one row.
type Key struct {
	RootID string `msg:"id"`
	PEM    string `msg:"p"`
}

// Counter is the last serial number that was assigned.
type Counter struct {
	Serial uint64 `msg:"s"`
}

// InstallRoot is the body of the log entry that makes a root the active one.
type InstallRoot struct {
	Root     Root     `msg:"r"`
	Key      string   `msg:"k"` // private key in PEM format
	Settings Settings `msg:"s"`
	// ClusterID is used only with the first root.
	ClusterID string `msg:"id,omitempty"`
	// Replaces is the ID of the root that was active when the entry was proposed, or "" if there was none. The entry is
	// rejected if another root is active when it is applied.
	Replaces string `msg:"o,omitempty"`
	// At is the time at which the old root is replaced, in Unix seconds.
	At int64 `msg:"t"`
}

// AdoptRoots is the body of the log entry that installs the primary datacenter's roots in a secondary datacenter.
type AdoptRoots struct {
	// ClusterID is the primary datacenter's cluster ID: both share a trust domain.
	ClusterID string   `msg:"id"`
	Settings  Settings `msg:"s"`
	// Roots are the primary datacenter's roots. Exactly one is active, and has Signing set.
	Roots []Root `msg:"r"`
	// Key is the private key for the Signing certificate, in PEM format; "" if Signing has not changed.
	Key string `msg:"k,omitempty"`
	// Replaces is the ID of the root that was active when the entry was proposed, or "" if there was none. The entry is
	// rejected if another root is active when it is applied.
	Replaces string `msg:"o,omitempty"`
	// At is the time at which the old root is replaced, in Unix seconds.
	At int64 `msg:"t"`
}

// Change is the body of the log entry that changes settings without replacing the root.
type Change struct {
	Settings Settings `msg:"s"`
	// Root is the ID of the root that was active when the entry was proposed.
	Root string `msg:"r"`
}

// AllocateSerial is the body of the log entry that assigns the next serial number.
type AllocateSerial struct {
	// Root is the id of the root that will sign; "" requests a number for a root.
	Root string `msg:"r,omitempty"`
}

// Prune is the body of the log entry that deletes old roots.
type Prune struct {
	IDs []string `msg:"i"`
}
