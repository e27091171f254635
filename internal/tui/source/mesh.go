package source

import "encoding/json"

// Mesh holds the service mesh's intentions and config entries.
type Mesh struct {
	Status
	// Rows are the intentions, deny intentions first, followed by the other config entries by kind and name.
	Rows []*MeshObject
	// Intentions are sorted by descending precedence: the first one that matches a connection applies.
	Intentions []*MeshObject
	// Default is the action for traffic that matches no intention, "allow" or "deny"; "" means unknown.
	Default string
	// Missing is the reason why the intentions or the configuration entries are missing, for example because the agent
	// has no service mesh; otherwise nil.
	Missing *Problem
	// Topology holds the visible service's upstreams and downstreams.
	Topology Topology
}

// AllServices is the wildcard service name in an intention.
const AllServices = "*"

// KindIntention is the MeshObject.Kind of an intention.
const KindIntention = "intention"

// MeshObject is an intention or a configuration entry.
type MeshObject struct {
	// Kind is KindIntention or the kind of the entry, such as service-defaults.
	Kind string
	// Name is the name of the entry; for an intention, it contains the source and the destination.
	Name string
	// Summary contains the settings of the entry in one line, or the description of the intention.
	Summary string
	// Intention is nil for other configuration entries.
	Intention *Intention
	// Text is the JSON of the whole object, without private keys.
	Text json.RawMessage
}

// MarshalJSON implements json.Marshaler by returning the whole object.
func (o *MeshObject) MarshalJSON() ([]byte, error) { return o.Text, nil }

// Intention is a rule for traffic from one service, or AllServices, to another.
type Intention struct {
	Source, Destination string
	// Peer is the source's cluster peer, or "" for the local cluster.
	Peer string
	// Action is "allow" or "deny"; it is "" if L7 permissions apply to each HTTP request.
	Action      string
	Permissions int // number of permissions
	Precedence  int
}
