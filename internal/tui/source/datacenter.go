package source

import "time"

// Datacenter is the state of a datacenter, as seen by a server in the agent's datacenter.
type Datacenter struct {
	Name string
	// Leader is the leader's node name, or "".
	Leader string
	// RoundTrip is the nearest server's response time; 0 if none responds.
	RoundTrip time.Duration
	Servers   []DatacenterServer
	// Failing is the number of critical checks, or -1 if it is unknown.
	Failing  int
	Replicas []Replication `json:"Copies"`
	// Problem is the reason why requests to the datacenter fail.
	Problem string
}

// DatacenterServer is a server of a datacenter.
type DatacenterServer struct {
	Name, Address string
	// Status is the server's gossip status.
	Status string
	// Problem is the reason why its server port does not respond.
	Problem string
}

// IsUnreachable reports whether gossip reaches the server, but requests do not.
func (s *DatacenterServer) IsUnreachable() bool { return s.Status == "alive" && s.Problem != "" }

// Replication is the status of data replicated from another datacenter.
type Replication struct {
	// What names the data, and From the source datacenter.
	What, From string
	// Lag is how long the replica may have been out of date.
	Lag     time.Duration
	Problem string
}

// RespondingServers returns the number of servers that respond.
func (d *Datacenter) RespondingServers() int {
	n := 0
	for i := range d.Servers {
		if d.Servers[i].Problem == "" {
			n++
		}
	}
	return n
}
