package health

// DatacentersPath is the route of the states of all datacenters. Agents of Consul do not have it.
const DatacentersPath = "/v1/ctl/datacenters"

// Datacenter is the state of a datacenter, as a server of another one reports it. The fields are those of the HTTP API;
// durations are in seconds.
type Datacenter struct {
	Name, Leader string
	// RoundTrip is the time in which the nearest server answers; nil if none does.
	RoundTrip *float64
	Servers   []struct{ Name, Address, Status, Error string }
	// Failing is the number of critical checks; nil if it is unknown.
	Failing *int
	// Copies are the copies of data of other datacenters.
	Copies []struct {
		What, From, Error string
		Lag               float64
	}
	// Error is the reason why requests to the datacenter fail.
	Error string
}
