package health

// DatacentersPath is the route that reports the state of all datacenters. Consul agents do not have it.
const DatacentersPath = "/v1/ctl/datacenters"

// Datacenter is the state of a datacenter as reported by a server in another one. The fields match the HTTP API;
// durations are in seconds.
type Datacenter struct {
	Name, Leader string
	// RoundTrip is the round-trip time to the nearest server; nil if none responds.
	RoundTrip *float64
	Servers   []struct{ Name, Address, Status, Error string }
	// Failing is the number of critical checks; nil if it is unknown.
	Failing *int
	// Replicas describes the data replicated from other datacenters.
	Replicas []struct {
		What, From, Error string
		Lag               float64
	} `json:"Copies"`
	// Error is the reason why requests to the datacenter fail.
	Error string
}
