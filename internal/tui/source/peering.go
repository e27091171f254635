package source

import (
	"slices"
	"time"
)

// Peerings holds the cluster peerings. Peered clusters share only exported services.
type Peerings struct {
	Status
	// Rows are the peerings, sorted by name.
	Rows []*Peering
	// Service is the visible imported service.
	Service ImportedService
}

// Find returns the named peering, or nil.
func (p *Peerings) Find(name string) *Peering {
	if i := slices.IndexFunc(p.Rows, func(r *Peering) bool { return r.Name == name }); i >= 0 {
		return p.Rows[i]
	}
	return nil
}

// Peering is a connection to another cluster.
type Peering struct {
	Name string
	// State is the state reported by the API, such as ACTIVE.
	State string
	// Datacenter is the name of the other cluster's datacenter, or "" if it is unknown.
	Datacenter string
	// Addresses are the peer's server addresses; empty if the peer dials this cluster.
	Addresses []string
	// LastReceive is when the last message from the peer arrived; zero means never.
	LastReceive time.Time
	// Imported and Exported are the names of the services imported from and exported to the peer.
	Imported, Exported []string
}

// ImportedService holds the instances of a service imported from a peer.
type ImportedService struct {
	Status
	// Of is the service, as in Interest.Imported.
	Of   string
	Rows []*Instance
}
