package peering

import "github.com/ctl-sh/ctl/internal/state/catalog"

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file rows.go -o rows_gen.go -io=false -tests=false

// The states of a peering. The values match the public API.
const (
	// Pending is a peering whose token was not used yet.
	Pending = "PENDING"
	// Establishing is a peering whose token was accepted by the other cluster, before the first connection.
	Establishing = "ESTABLISHING"
	// Active is a peering with a connection.
	Active = "ACTIVE"
	// Failing is a peering that has lost its connection.
	Failing = "FAILING"
	// Deleting is a peering that is about to be deleted.
	Deleting = "DELETING"
	// Terminated is a peering that the other cluster has deleted.
	Terminated = "TERMINATED"
)

// Peering is a connection to another cluster. One of the two clusters generates a token, and the other one uses it and
// opens the connections. Rows are immutable.
type Peering struct {
	// Name is the local name for the peer.
	Name string `msg:"n"`
	// ID identifies the peering in this cluster.
	ID    string         `msg:"id"`
	Meta  catalog.Labels `msg:"me"`
	State string         `msg:"st"`
	// DeletedAt is the time of the deletion in Unix seconds, or 0.
	DeletedAt int64 `msg:"da,omitempty"`
	// Secret is the SHA-256 of the secret in the last generated token, until the token is used.
	Secret []byte `msg:"se,omitempty"`
	// Remote describes the other cluster. It is empty until a token was used.
	Remote Cluster `msg:"r"`
	// PeerID is the ID of the peering in the other cluster. It is set only in the cluster that used the token.
	PeerID string `msg:"pi,omitempty"`
	// Addresses are the servers to connect to, as host:port, in the cluster that used the token. Given is true if an
	// operator has specified them: then they never change.
	Addresses   []string `msg:"ad,omitempty"`
	Given       bool     `msg:"g,omitempty"`
	CreateIndex uint64   `msg:"c"`
	ModifyIndex uint64   `msg:"m"`
}

// Cluster is what a cluster needs to know of another one to verify its servers.
type Cluster struct {
	Datacenter string `msg:"dc"`
	// ServerName is the DNS name in the certificates of its servers.
	ServerName string `msg:"sn"`
	// Roots are its CA certificates in PEM format. The cluster's servers may use any of them.
	Roots []string `msg:"r"`
	// Gateways are the addresses of its healthy mesh gateways for other clusters, sorted.
	Gateways []Gateway `msg:"g,omitempty"`
}

// Gateway is the address of a mesh gateway.
type Gateway struct {
	Host string `msg:"h"`
	Port int    `msg:"p"`
}

// ImportedService is a service that another cluster exports to this one. Rows are immutable.
type ImportedService struct {
	// Peer is the name of the peering.
	Peer string `msg:"p"`
	Name string `msg:"n"`
	// Instances are sorted by node and ID.
	Instances []*Instance `msg:"i"`
	// Proxies is the best status of the proxies that accept connections for the service, or "" if it has none.
	Proxies     string `msg:"x,omitempty"`
	CreateIndex uint64 `msg:"c"`
	ModifyIndex uint64 `msg:"m"`

	// head identifies this version of the row: its pointer is the same as long as the row has not changed.
	head catalog.Head `msg:"-"`
}

// Instance is an instance of an imported service.
type Instance struct {
	Node    catalog.Node    `msg:"n"`
	Service catalog.Service `msg:"s"`
	// Status is the worst status among the instance's and its node's checks.
	Status string `msg:"st"`
	// StatusIndex is the index at which Status last changed.
	StatusIndex uint64 `msg:"si,omitempty"`
}

// Change is the body of the log entry that creates, changes or deletes a peering.
type Change struct {
	Name string `msg:"n"`
	// Was is the ModifyIndex that the peering had when the leader proposed the change, or 0 if there was none. The
	// change has no effect if the peering has changed since.
	Was uint64 `msg:"w"`
	// Peering is the new content; nil deletes the peering.
	Peering *Peering `msg:"p"`
	// Forget deletes the imported services. They are always deleted together with the peering.
	Forget bool `msg:"f,omitempty"`
}

// Import is the body of the log entry that changes imported services.
type Import struct {
	// Peering is the ID of the peering. The import has no effect if there is no such peering any more.
	Peering  string    `msg:"id"`
	Peer     string    `msg:"p"`
	Services []*Update `msg:"s"`
}

// Update changes an imported service.
type Update struct {
	Name string `msg:"n"`
	// Deleted is true if the service is not exported any more.
	Deleted bool `msg:"g,omitempty"`
	// Put contains new and changed instances, Remove the deleted ones.
	Put    []*Instance `msg:"i,omitempty"`
	Remove []Key       `msg:"r,omitempty"`
	// Proxies is the new value of ImportedService.Proxies.
	Proxies string `msg:"x,omitempty"`
}

// Key identifies an instance of a service.
type Key struct {
	Node string `msg:"n"`
	ID   string `msg:"id"`
}
