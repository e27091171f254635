package schedule

import (
	"fmt"
	"net/http"
	"slices"
	"time"
)

// A change modifies one type of data in a datacenter. Changes use few names, so that objects are often deleted and
// created again between a snapshot and its restore.
type change func(*federation, *datacenter)

// watchedChanges together modify the result of every query that watchers use.
var watchedChanges = []change{
	(*federation).changeKeys,
	(*federation).changeExternalNode,
	(*federation).changeAgentService,
	(*federation).changeSession,
	(*federation).changeConfigEntries,
	(*federation).changePolicy,
	(*federation).changeToken,
	(*federation).rotateRoot,
}

// makeAllChanges makes every watched change in every datacenter.
func (f *federation) makeAllChanges() {
	for _, dc := range f.allDatacenters() {
		for _, c := range watchedChanges {
			c(f, dc)
		}
	}
}

// makeRandomChanges makes random changes. Occasional bursts let a cluster's index run far ahead of its last snapshot.
func (f *federation) makeRandomChanges() {
	for _, dc := range f.allDatacenters() {
		for range f.rand.IntN(10) {
			oneOf(f.rand, watchedChanges...)(f, dc)
		}
		switch f.rand.IntN(10) {
		case 0:
			f.changeVisitor(dc)
		case 1:
			for range 100 {
				f.mustRequest(dc.firstServer(), http.MethodPut, fmt.Sprint("/v1/kv/burst?flags=", f.nextSerial()), "")
			}
		}
	}
}

func (f *federation) nextSerial() int {
	f.serial++
	return f.serial
}

// randomAgent returns the agent that receives a write.
func (f *federation) randomAgent(dc *datacenter) *Server {
	return oneOf(f.rand, dc.client, oneOf(f.rand, dc.servers...))
}

func (f *federation) randomName(prefix string) string { return fmt.Sprint(prefix, f.rand.IntN(3)) }

func (f *federation) pathExists(dc *datacenter, path string) bool {
	a := f.mustRequest(dc.firstServer(), http.MethodGet, path, "")
	return a.Status == http.StatusOK
}

// object has the fields that identify the elements of the API's lists.
type object struct {
	ID, Name, Node          string
	AccessorID, Description string
	Policies                []object
}

func (f *federation) listObjects(s *Server, path string) (objects []object) {
	f.getJSON(s, path, &objects)
	return objects
}

func (f *federation) changeKeys(dc *datacenter) {
	f.writeAndLog(f.randomAgent(dc), http.MethodPut, "/v1/kv/app/key", "%d", f.nextSerial())
	if path := f.randomName("/v1/kv/app/"); f.pathExists(dc, path) {
		f.writeAndLog(f.randomAgent(dc), http.MethodDelete, path, "")
	} else {
		f.writeAndLog(f.randomAgent(dc), http.MethodPut, path, "%d", f.nextSerial())
	}
}

// changeExternalNode adds or removes an instance of the exported service.
func (f *federation) changeExternalNode(dc *datacenter) {
	node := f.randomName("external")
	if slices.ContainsFunc(f.listObjects(dc.firstServer(), "/v1/catalog/nodes"), func(o object) bool { return o.Node == node }) {
		f.writeAndLog(f.randomAgent(dc), http.MethodPut, "/v1/catalog/deregister", `{"Node": %q}`, node)
		return
	}
	n := f.nextSerial()
	f.writeAndLog(f.randomAgent(dc), http.MethodPut, "/v1/catalog/register",
		`{"Node": %q, "Address": "10.2.%d.%d", "Service": {"Service": "web", "Port": 80}, "Check": {"Name": "up", "Status": "passing"}}`,
		node, n/256, n%256)
}

// changeAgentService registers a service at the client agent, or deregisters it there or in the catalog.
func (f *federation) changeAgentService(dc *datacenter) {
	id := f.randomName("api")
	if !dc.services[id] {
		f.writeAndLog(dc.client, http.MethodPut, "/v1/agent/service/register", `{"Name": %q, "Port": %d}`, id, f.nextSerial())
		dc.services[id] = true
		return
	}
	if f.rand.IntN(2) == 0 {
		f.writeAndLog(dc.firstServer(), http.MethodPut, "/v1/catalog/deregister", `{"Node": %q, "ServiceID": %q}`, dc.client.Name, id)
		time.Sleep(time.Second) // the agent may notice it, and delete the service itself
	}
	f.record.logf("  %s: deregister %s", dc.client.Name, id)
	f.retryUntilStatus(dc.client, http.MethodPut, "/v1/agent/service/deregister/"+id, "", http.StatusOK, http.StatusNotFound)
	delete(dc.services, id)
}

func (f *federation) changeSession(dc *datacenter) {
	if sessions := f.listObjects(dc.firstServer(), "/v1/session/list"); len(sessions) > 1 {
		f.writeAndLog(f.randomAgent(dc), http.MethodPut, "/v1/session/destroy/"+sessions[0].ID, "")
		return
	}
	f.writeAndLog(f.randomAgent(dc), http.MethodPut, "/v1/session/create", `{"Name": "%d"}`, f.nextSerial())
}

// changeConfigEntries changes a service's defaults and its intentions. The secondary forwards them to the primary.
func (f *federation) changeConfigEntries(dc *datacenter) {
	name := f.randomName("db")
	if f.pathExists(dc, "/v1/config/service-intentions/"+name) {
		f.writeAndLog(f.randomAgent(dc), http.MethodDelete, "/v1/config/service-intentions/"+name, "")
	} else {
		f.writeAndLog(f.randomAgent(dc), http.MethodPut, "/v1/config",
			`{"Kind": "service-intentions", "Name": %q, "Sources": [{"Name": "caller%d", "Action": "deny"}]}`, name, f.nextSerial())
	}
	f.writeAndLog(f.randomAgent(dc), http.MethodPut, "/v1/config",
		`{"Kind": "service-defaults", "Name": %q, "Meta": {"serial": "%d"}}`, name, f.nextSerial())
}

func (f *federation) changePolicy(dc *datacenter) {
	if dc == f.secondary {
		return
	}
	name := f.randomName("policy")
	for _, p := range f.listObjects(dc.firstServer(), aclPolicies.path) {
		if p.Name == name {
			f.writeAndLog(f.randomAgent(dc), http.MethodDelete, "/v1/acl/policy/"+p.ID, "")
			return
		}
	}
	f.writeAndLog(f.randomAgent(dc), http.MethodPut, "/v1/acl/policy", `{"Name": %q, "Rules": "operator = \"read\""}`, name)
}

// linkPrefix starts the description of a token that changeToken created. The ID of its policy follows.
const linkPrefix = "policy "

// changeToken creates a token with one policy. In the secondary it is a local token.
func (f *federation) changeToken(dc *datacenter) {
	policies := f.listObjects(dc.firstServer(), aclPolicies.path)
	if dc == f.secondary {
		// The primary may have deleted a policy that the secondary still has.
		current := f.listObjects(f.primary.firstServer(), aclPolicies.path)
		policies = slices.DeleteFunc(policies, func(p object) bool { return !containsID(current, p.ID) })
	}
	if len(policies) == 0 {
		return
	}
	id := oneOf(f.rand, policies...).ID
	f.writeAndLog(f.randomAgent(dc), http.MethodPut, "/v1/acl/token",
		`{"Description": %q, "Local": %v, "Policies": [{"ID": %q}]}`, linkPrefix+id, dc == f.secondary, id)
}

func containsID(objects []object, id string) bool {
	return slices.ContainsFunc(objects, func(o object) bool { return o.ID == id })
}

// rotateRoot replaces the CA root by changing the size of its key.
func (f *federation) rotateRoot(dc *datacenter) {
	if dc == f.secondary {
		return
	}
	var ca struct{ Config struct{ PrivateKeyBits int } }
	f.getJSON(dc.firstServer(), "/v1/connect/ca/configuration", &ca)
	bits := 384
	if ca.Config.PrivateKeyBits == bits {
		bits = 256
	}
	f.writeAndLog(f.randomAgent(dc), http.MethodPut, "/v1/connect/ca/configuration",
		`{"Provider": "consul", "Config": {"PrivateKeyType": "ec", "PrivateKeyBits": %d}}`, bits)
}

// changeVisitor lets a client agent join or leave, so that snapshots differ in their members.
func (f *federation) changeVisitor(dc *datacenter) {
	if dc.visitor != nil {
		f.record.logf("  %s leaves", dc.visitor.Name)
		f.abortOnError(dc.cluster.Stop(dc.visitor))
		dc.visitor = nil
		return
	}
	dc.visitor = f.newAgent(dc, visitorSlot, fmt.Sprint("visitor", f.nextSerial()), dc.client.Join)
	f.record.logf("  %s joins", dc.visitor.Name)
	f.abortOnError(dc.cluster.Start(dc.visitor))
	time.Sleep(time.Second)
}
