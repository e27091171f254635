package delegation

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

// operation is a kind of request that can be delegated.
type operation uint8

const (
	readAgent operation = iota + 1
	readDenials
	listMembers
	diagnose
	streamLog
	setNodeMaintenance
	setServiceMaintenance
	// setAgentToken sets a token of the agent to the one with the accessor in the query. The agent gets the secret
	// from the server, so it is never sent to the address at which the agent is expected.
	setAgentToken
)

// parsedRequest is a Request that can be delegated.
type parsedRequest struct {
	op    operation
	node  string
	query url.Values
	// serviceID is set for setServiceMaintenance.
	serviceID string
	// binding identifies the request, however it is encoded. A credential is valid only for the same binding.
	binding []byte
}

// parseDelegableRequest reports false if r is malformed or cannot be delegated.
func parseDelegableRequest(r Request) (p parsedRequest, ok bool) {
	u, err := url.ParseRequestURI(r.URI)
	if err != nil || r.Node == "" {
		return p, false
	}
	if p.query, err = url.ParseQuery(u.RawQuery); err != nil {
		return p, false
	}
	switch r.Method {
	case http.MethodGet:
		p.op = readOperations[u.Path]
	case http.MethodPut:
		if id, found := strings.CutPrefix(u.Path, "/v1/agent/service/maintenance/"); found {
			p.op, p.serviceID = setServiceMaintenance, id
		} else if u.Path == "/v1/agent/maintenance" {
			p.op = setNodeMaintenance
		} else if strings.HasPrefix(u.Path, "/v1/agent/token/") && p.query.Get("accessor") != "" {
			p.op = setAgentToken
		}
	}
	p.node = r.Node
	p.binding = fmt.Appendf(nil, "%q %q %q %q", strings.ToLower(r.Node), r.Method, u.Path, p.query.Encode())
	return p, p.op != 0
}

// readOperations contains the operations of GET requests by path.
var readOperations = map[string]operation{
	"/v1/agent/self":      readAgent,
	"/v1/agent/metrics":   readAgent,
	"/v1/agent/members":   listMembers,
	"/v1/agent/monitor":   streamLog,
	"/v1/ctl/diagnose":    diagnose,
	"/v1/ctl/blocked":     readAgent,
	"/v1/ctl/acl/refused": readDenials,
}
