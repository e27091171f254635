package manifest

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
)

// PreparedQuery is the spec of a prepared query.
type PreparedQuery struct {
	// Token is used instead of that of the client who runs the query.
	Token string
	// Template makes the query match all names that begin with its own.
	Template QueryTemplate
	// Service selects the instances that the query returns.
	Service QueryService
	// DNS contains settings for answers over DNS.
	DNS QueryDNS
}

// QueryTemplate makes a prepared query a template.
type QueryTemplate struct {
	// Type is name_prefix_match, or empty if the query is not a template.
	Type string
	// Regexp is matched with the requested name; its groups can be used in the query.
	Regexp string
	// RemoveEmptyTags removes tags that are empty after variables were replaced.
	RemoveEmptyTags bool
}

// QueryService selects the instances that a prepared query returns.
type QueryService struct {
	// Service is the name of the service.
	Service string
	// SamenessGroup is not supported and must be empty.
	SamenessGroup string
	// Failover lists the datacenters and peers to query if no instance matches.
	Failover QueryFailover
	// OnlyPassing excludes instances with a warning. Critical ones are always excluded.
	OnlyPassing bool
	// IgnoreCheckIDs are checks that do not affect health.
	IgnoreCheckIDs []string
	// Near sorts instances by distance from this node, or from _agent.
	Near string
	// Tags must all be present, except those that begin with an exclamation mark, which must be absent.
	Tags []string
	// NodeMeta are metadata that the node must have.
	NodeMeta map[string]string
	// ServiceMeta are metadata that the instance must have.
	ServiceMeta map[string]string
	// Connect selects the mesh endpoints of the service.
	Connect bool
	// Peer is the cluster from which the service is imported.
	Peer string
}

// QueryFailover lists the datacenters and peers to query if no instance matches.
type QueryFailover struct {
	// NearestN is the number of nearest datacenters to query first.
	NearestN    int
	Datacenters []string
	// Targets replace NearestN and Datacenters.
	Targets []QueryTarget
}

// QueryTarget is a datacenter or a peer.
type QueryTarget struct{ Peer, Datacenter string }

// QueryDNS contains settings for answers over DNS.
type QueryDNS struct {
	// TTL is a duration such as 10s; if empty, the service's TTL is used.
	TTL string
}

const pathQuery = "/v1/query"

func newPreparedQueryKind() Kind {
	type response struct {
		ID, Name, Session string
		ModifyIndex       uint64
		PreparedQuery
	}
	read := func(ctx context.Context, a Agent, path string) ([]clusterObject, error) {
		var list []response
		if ok, err := getJSONIfExists(ctx, a, path, &list); !ok {
			return nil, err
		}
		all := make([]clusterObject, len(list))
		names := map[string]bool{}
		for i, q := range list {
			omitted := ""
			switch {
			case q.Session != "":
				omitted = "it is tied to a session"
			case strings.HasPrefix(q.Token, api.HiddenSecret):
				omitted = "it contains a token that you do not have permission to read"
			case q.Name == "" && q.Template.Type == "":
				omitted = reasonUnnamed
			case names[strings.ToLower(q.Name)]:
				omitted = "a query and a template have the same name"
			default:
				names[strings.ToLower(q.Name)] = true
			}
			d := Document{Kind: KindPreparedQuery, Name: q.Name, Spec: encodeCanonical(q.PreparedQuery), Index: q.ModifyIndex, id: q.ID}
			all[i] = clusterObject{d, omitted}
		}
		return all, nil
	}
	return idKind{
		kind: KindPreparedQuery, path: pathQuery, createMethod: http.MethodPost, spec: PreparedQuery{},
		canonicalize: func(name string, spec json.RawMessage) (json.RawMessage, error) {
			var q PreparedQuery
			err := decodeStrict(spec, &q)
			switch {
			case err != nil:
			case name == "" && q.Template.Type == "":
				err = errors.New("the name is missing; only a catch-all template can have an empty name")
			case q.Service.Service == "":
				err = errors.New("Service.Service is missing; set it to the service name")
			}
			return encodeCanonical(q), err
		},
		noLookupByName: true,
		listAll:        func(ctx context.Context, a Agent) ([]clusterObject, error) { return read(ctx, a, pathQuery) },
		find: func(ctx context.Context, a Agent, path string) (*clusterObject, error) {
			found, err := read(ctx, a, pathQuery+"/"+path)
			if len(found) == 0 {
				return nil, err
			}
			return &found[0], nil
		},
	}
}
