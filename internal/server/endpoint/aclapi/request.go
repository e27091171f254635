package aclapi

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// ignoredFields are the fields of responses that clients send back.
type ignoredFields struct {
	Hash                     string
	CreateIndex, ModifyIndex uint64
}

// requirePathValue returns the value of a path wildcard, or fails with BadRequest if it is empty.
func requirePathValue(r *httpapi.Request, wildcard, what string) (string, error) {
	if value := r.PathValue(wildcard); value != "" {
		return value, nil
	}
	return "", failure.New(failure.BadRequest, "Missing "+what)
}

// parsePathID returns the ID in the path, in lower case; kind names the object in errors.
func parsePathID(r *httpapi.Request, kind string) (string, error) {
	id, err := requirePathValue(r, "id", kind+" ID")
	if err != nil {
		return "", err
	}
	return endpoint.ParseLookupID("acl "+kind, id)
}

// resolveWriteTarget returns whether a PUT creates or updates an object, and the object's ID. It creates one if the
// path has no ID; bodyID must be empty or equal to the path's. kind names the object in errors.
func resolveWriteTarget(r *httpapi.Request, kind, bodyID string) (acl.Op, string, error) {
	switch id := r.PathValue("id"); {
	case bodyID != "" && bodyID != id:
		return 0, "", failure.Newf(failure.BadRequest, "%s ID in URL and payload do not match", kind)
	case id == "":
		return acl.Create, uuid.NewString(), nil
	case !isUUID(id):
		return 0, "", failure.Newf(failure.Invalid, "%s ID invalid UUID", kind)
	default:
		return acl.Update, strings.ToLower(id), nil
	}
}

func isUUID(id string) bool { return len(id) == 36 && uuid.Validate(id) == nil }

// parseIDParam returns the ID in a query parameter in lower case, or "" if there is none.
func parseIDParam(r *httpapi.Request, param, kind string) (string, error) {
	if id := r.Query.Get(param); id != "" {
		return endpoint.ParseLookupID("acl "+kind, id)
	}
	return "", nil
}

// jsonDuration is a duration encoded as a string or a number of nanoseconds.
type jsonDuration time.Duration

// UnmarshalJSON implements json.Unmarshaler.
func (l *jsonDuration) UnmarshalJSON(b []byte) error {
	var v any
	if err := json.Unmarshal(b, &v); err != nil {
		return err
	}
	switch v := v.(type) {
	case nil:
	case float64:
		*l = jsonDuration(v)
	case string:
		d, err := time.ParseDuration(v)
		*l = jsonDuration(d)
		return err
	default:
		return errors.New("must be a duration such as \"1h\", or a number of nanoseconds")
	}
	return nil
}

// normalizeGrants returns g as it is stored: with IDs in lower case, and with each identity and template once. The
// datacenters of a service's identities are merged and sorted.
func normalizeGrants(g acl.Grants) acl.Grants {
	var out acl.Grants
	for _, l := range g.Policies {
		out.Policies = append(out.Policies, acl.Link{ID: strings.ToLower(l.ID), Name: l.Name})
	}
	for _, l := range g.Roles {
		out.Roles = append(out.Roles, acl.Link{ID: strings.ToLower(l.ID), Name: l.Name})
	}
	services := map[string]int{} // positions in out
	for _, s := range g.ServiceIdentities {
		i, merge := services[s.ServiceName]
		if !merge {
			i, services[s.ServiceName] = len(services), len(services)
			out.ServiceIdentities = append(out.ServiceIdentities, acl.ServiceIdentity{ServiceName: s.ServiceName})
		}
		out.ServiceIdentities[i].Datacenters = mergeSorted(out.ServiceIdentities[i].Datacenters, s.Datacenters)
	}
	nodes := map[acl.NodeIdentity]bool{}
	for _, n := range g.NodeIdentities {
		if !nodes[n] {
			nodes[n] = true
			out.NodeIdentities = append(out.NodeIdentities, n)
		}
	}
	templates := map[string]bool{}
	for _, t := range g.TemplatedPolicies {
		if key, _ := json.Marshal(t); !templates[string(key)] { // all fields are encodable
			templates[string(key)] = true
			out.TemplatedPolicies = append(out.TemplatedPolicies, t)
		}
	}
	return out
}

// mergeSorted returns a sorted list with the elements of sorted, and those of more that sorted does not contain.
func mergeSorted(sorted, more []string) []string {
	all := slices.Clone(sorted)
	for _, s := range more {
		if _, found := slices.BinarySearch(sorted, s); !found {
			all = append(all, s)
		}
	}
	slices.Sort(all)
	return all
}
