package api

import "time"

// ChangesPath is the path of the history that the servers keep; see docs/reference/http-api.md.
const ChangesPath = "/v1/ctl/changes"

// ChangesResponse is the response from ChangesPath.
type ChangesResponse struct {
	// Begin is the start of the history and Now the time of the response, both by the server's clock.
	Begin, Now time.Time
	Changes    []Change
}

// Change is a change to a check, an instance, a member, the leader or the Raft configuration. An empty state means that
// the object did not exist.
type Change struct {
	Time                                             time.Time
	Kind, Node, Service, ServiceID, Check, CheckName string
	Before, After                                    string
	Reason                                           string
}

// The values of Change.Kind.
const (
	HealthChange        = "health"
	ServiceChange       = "service"
	MemberChange        = "member"
	LeaderChange        = "leader"
	ConfigurationChange = "configuration"
)
