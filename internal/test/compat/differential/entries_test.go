package differential

import (
	"crypto/ed25519"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"reflect"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
)

// validEntries has valid entries of each kind, without Kind and Name. Each $ is replaced by a service name.
var validEntries = map[string][]string{
	"mesh":           {`{}`, `{"AllowEnablingPermissiveMutualTLS":true,"TLS":{"Incoming":{},"Outgoing":{}},"HTTP":{}}`},
	"proxy-defaults": {`{"Config":{"protocol":"http"}}`, `{"Config":{"protocol":"HTTP"},"AccessLogs":{},"FailoverPolicy":{}}`},
	"service-defaults": {
		`{"Protocol":"http"}`, `{"Protocol":"http","Expose":{"Paths":[{}]}}`, `{"Destination":{"Addresses":["a.test"],"Port":80}}`,
		`{"UpstreamConfig":{"Overrides":[{"Name":"$","PassiveHealthCheck":{},"Limits":{}}],"Defaults":{}}}`,
		`{"Protocol":"http","EnvoyExtensions":[{"Name":"builtin/lua","Arguments":{"Script":"x","Listener":"inbound"}}]}`,
	},
	"service-resolver": {
		`{"Subsets":{"v1":{},"v2":{"OnlyPassing":true}},"DefaultSubset":"v1"}`, `{"Redirect":{"Service":"$"}}`,
		`{"Subsets":{"v1":{}},"Failover":{"*":{"Service":"$"}}}`, `{"Failover":{"*":{"Datacenters":["dc2"]}}}`,
		`{"Failover":{"*":{"Targets":[{"Service":"$"},{"Service":"remote","Peer":"p"}]}}}`,
		`{"LoadBalancer":{"Policy":"ring_hash","HashPolicies":[{"Field":"cookie","FieldValue":"a","CookieConfig":{}}]}}`,
	},
	"service-splitter": {
		`{"Splits":[{"Weight":33.33},{"Weight":66.67,"Service":"$"}]}`,
		`{"Splits":[{"Weight":90,"Service":"$"},{"Weight":10,"Service":"$","ResponseHeaders":{"Set":{"a":"b"}}}]}`,
	},
	"service-router": {
		`{"Routes":[{"Destination":{"Service":"$"}}]}`,
		`{"Routes":[{"Match":{"HTTP":{"PathPrefix":"/","Header":[{"Name":"a","Present":true}],` +
			`"QueryParam":[{"Name":"a","Exact":"b"}]}},"Destination":{}}]}`,
	},
	"service-intentions": {
		`{"Sources":[{"Name":"*","Action":"deny"},{"Name":"$","Action":"allow"}],"Meta":{"k":"v"}}`,
		`{"Sources":[{"Name":"$","Peer":"p","Action":"allow"},{"Name":"$","Action":"deny"}]}`,
		`{"Sources":[{"Name":"$","Permissions":[{"Action":"deny","HTTP":{"PathExact":"/","Header":[{"Name":"a","Exact":"b"}]}}]}]}`,
		`{"Sources":[{"Name":"$","Action":"allow"}],"JWT":{"Providers":[{"Name":"$"}]}}`,
	},
	"jwt-provider": {
		`{"JSONWebKeySet":{"Local":{"JWKS":"e30="}},"Locations":[{"Header":{"Name":"a"}}]}`,
		`{"JSONWebKeySet":{"Remote":{"URI":"https://a.test","JWKSCluster":{"TLSCertificates":{"TrustedCA":{"Filename":"a"}}},` +
			`"RetryPolicy":{"RetryPolicyBackOff":{}}}}}`,
	},
	"exported-services": {`{"Services":[{"Name":"$","Consumers":[{"Peer":"p"}]}]}`},
	"ingress-gateway": {
		`{"Listeners":[{"Port":80,"Services":[{"Name":"$"}]}]}`,
		`{"TLS":{},"Listeners":[{"Port":80,"Protocol":"http","TLS":{},"Services":[{"Name":"$","Hosts":["a.test"],"TLS":{}}]}]}`,
	},
	"terminating-gateway": {`{"Services":[{"Name":"$"},{"Name":"other"}]}`},
	"api-gateway": {
		`{"Listeners":[{"Name":"a","Port":80,"Protocol":"http","TLS":{}},{"Name":"b","Port":81,"Protocol":"tcp"}]}`,
		`{"Listeners":[{"Name":"a","Port":80,"Protocol":"http","TLS":{"Certificates":[{"Name":"gw"}]}}]}`,
	},
	"http-route": {
		`{"Parents":[{"Name":"gw","SectionName":"a"}],"Rules":[{"Filters":{},"Services":[{"Name":"$"}],` +
			`"Matches":[{"Path":{"Match":"prefix","Value":"/"},"Headers":[{"Name":"a","Match":"exact"}]}]}]}`,
	},
	"tcp-route":          {`{"Parents":[{"Name":"gw","SectionName":"b"}],"Services":[{"Name":"$"}]}`},
	"inline-certificate": {inlineCertificate("a.test"), inlineCertificate("a..test"), inlineCertificate("")},
	"sameness-group":     {`{"Members":[{"Peer":"p"}]}`},
}

// inlineCertificate returns an entry with a self-signed certificate. It is the same in every run.
func inlineCertificate(commonName string) string {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: commonName}}
	certificate, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	if err != nil {
		panic(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		panic(err)
	}
	return encodeJSON(object{
		"Certificate": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})),
		"PrivateKey":  string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})),
	})
}

// entryStrings has valid and invalid values, separated by commas, for the string fields whose names end with a key.
var entryStrings = map[string]string{
	"Name": "web,api,db,*,a*,", "Service": "web,api,db,", "Subset": "v1,v2,", "Peer": "p,*,", "Datacenter": "dc1,dc2,",
	"Datacenters": "dc1,dc2,", "Namespace": "default,x,", "Partition": "default,x,*,", "SamenessGroup": ",,g",
	"Protocol": "http,tcp,grpc,http2,HTTP,udp,", "Mode": "local,remote,none,transparent,sequential,strict,permissive,x,",
	"Action": "allow,deny,ALLOW,", "Type": "consul,file,stdout,STATIC,x,", "Method": "GET,get,x,", "Methods": "GET,get,x",
	"Hosts": entryHosts, "Hostname": entryHosts, "Hostnames": entryHosts, "Addresses": entryHosts,
	"Match": "exact,prefix,regex,present,suffix,x,", "Policy": "random,ring_hash,maglev,least_request,x,",
	"Field": "header,cookie,query_parameter,x,", "RetryOn": "5xx,reset,x", "Kind": "api-gateway,inline-certificate,x,",
	"Filter": "Service.Meta.v == 1,x ==,", "CipherSuites": "TLS_RSA_WITH_AES_128_CBC_SHA,x", "JWKS": "e30=,!,",
	"URI": "http://a.test/b,HTTPS://a.test,/a,a,http://a:x,", "JSONFormat": "{},[],x", "Connections": "exact_balance,x",
	"Version": "TLSv1_2,TLSv1_3,TLS_AUTO,>= 1.2,", "Description": "d," + strings.Repeat("d", 513),
}

const entryHosts = "a.test,*.a.test,*,a.*.test,a..test,a.test:80,10.0.0.1,.,"

// entryValue returns a random value for a field of an entry.
func (g *generator) entryValue(field string, t reflect.Type) any {
	switch t {
	case reflect.TypeFor[entry.Duration](), reflect.TypeFor[entry.Nanoseconds]():
		return oneOf[any](g, 0, 1000, "5s", "-1s")
	case reflect.TypeFor[entry.Time]():
		return "2020-01-01T00:00:00Z"
	case reflect.TypeFor[[]byte]():
		return g.pick("eA==", "")
	}
	o := object{}
	switch t.Kind() {
	case reflect.Pointer:
		return g.entryValue(field, t.Elem())
	case reflect.Struct:
		for _, f := range entryFields(t) {
			if g.chance(30) {
				o[f.Name] = g.entryValue(f.Name, f.Type)
			}
		}
		return o
	case reflect.Map:
		o[g.pick("v1", "v1", "*", "protocol", "")] = g.entryValue("", t.Elem())
		return o
	case reflect.Slice:
		list := []any{}
		for range oneOf(g, 0, 1, 1, 1, 2) {
			list = append(list, g.entryValue(field, t.Elem()))
		}
		return list
	case reflect.Interface:
		return oneOf[any](g, "grpc", 1, true, object{"a": []any{1}}, []any{"http"}, []any{object{"a": []any{1}}}, []any{1, 2})
	case reflect.Bool:
		return g.chance(50)
	case reflect.String:
		values := "/a,x,"
		for _, suffix := range sortedKeys(entryStrings) {
			if strings.HasSuffix(field, suffix) {
				values = entryStrings[suffix]
			}
		}
		return g.pick(strings.Split(values, ",")...)
	default:
		return oneOf[any](g, 0, 1, 50, 100, 101, 70000, "80", 1.5, -1)
	}
}

// entryFields returns the fields of a struct, including those of embedded structs.
func entryFields(t reflect.Type) (fields []reflect.StructField) {
	for _, f := range reflect.VisibleFields(t) {
		if !f.Anonymous {
			fields = append(fields, f)
		}
	}
	return fields
}

// changeField sets a random field of v, or of an object inside it. t is v's type.
func (g *generator) changeField(v any, t reflect.Type) {
	switch v := v.(type) {
	case []any:
		if len(v) > 0 {
			g.changeField(oneOf(g, v...), t.Elem())
		}
	case object:
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		if t.Kind() == reflect.Map && len(v) > 0 {
			g.changeField(v[g.pick(sortedKeys(v)...)], t.Elem())
		}
		if t.Kind() != reflect.Struct {
			return
		}
		var nested []reflect.StructField
		for _, f := range entryFields(t) {
			if k := reflect.ValueOf(v[f.Name]).Kind(); k == reflect.Map || k == reflect.Slice {
				nested = append(nested, f)
			}
		}
		switch {
		case len(nested) > 0 && g.chance(65):
			f := oneOf(g, nested...)
			g.changeField(v[f.Name], f.Type)
		case g.chance(5):
			v[g.pick("Namespace", "Partition", "SamenessGroup")] = g.pick("", "default")
		default:
			f := oneOf(g, entryFields(t)...)
			v[f.Name] = g.entryValue(f.Name, f.Type)
		}
	}
}

// entryKindAndName returns a kind, most often one that is part of discovery chains, and a name that suits it.
func (g *generator) entryKindAndName() (kind, name string) {
	kind = g.pick(sortedKeys(validEntries)...)
	if g.chance(40) {
		kind = g.pick("service-defaults", "service-resolver", "service-splitter", "service-router")
	}
	switch {
	case kind == "mesh":
		return kind, kind
	case kind == "proxy-defaults":
		return kind, "global"
	case kind == "exported-services":
		return kind, "default"
	case kind == "api-gateway", kind == "inline-certificate", strings.HasSuffix(kind, "-gateway") && g.chance(50):
		return kind, "gw"
	}
	return kind, g.pick(serviceNames...)
}

// configEntry returns a valid entry, or one with a random field.
func (g *generator) configEntry(kind, name string) object {
	text := g.pick(validEntries[kind]...)
	for strings.Contains(text, "$") {
		text = strings.Replace(text, "$", g.pick(serviceNames...), 1)
	}
	decoded, _ := decodeJSON(text)
	o := decoded.(object)
	o["Kind"], o["Name"] = kind, name
	if kind == "mesh" {
		delete(o, "Name")
	}
	if e, err := entry.New(kind); err == nil && g.chance(60) {
		g.changeField(o, reflect.TypeOf(e))
	}
	fillSplitHeaders(o)
	return o
}

// fillSplitHeaders gives all header changes in a splitter both maps. Consul crashes if nested splitters use only one
// each.
func fillSplitHeaders(splitter object) {
	splits, _ := splitter["Splits"].([]any)
	for _, split := range splits {
		for _, member := range split.(object) {
			changes, ok := member.(object)
			for _, name := range []string{"Add", "Set"} {
				if ok && changes[name] == nil {
					changes[name] = object{"a": "c"}
				}
			}
		}
	}
}

// readEntries reads one entry or, if name is empty, all entries of a kind.
func (g *generator) readEntries(kind, name string) *request {
	r := g.add("GET /v1/config/%s", nil, strings.TrimSuffix(kind+"/"+name, "/"))
	if kind == "api-gateway" || strings.HasSuffix(kind, "-route") { // Consul updates their status asynchronously
		r.unordered("Status.Conditions", "[].Status.Conditions").eventually()
	}
	return r
}

func (g *generator) entryCASParam(kind, name string) string {
	if g.chance(85) {
		return ""
	}
	g.readEntries(kind, name).as(management).save("entry")
	return g.pick("cas=0", "cas=1", "cas={{entry.ModifyIndex}}", "cas={{entry.ModifyIndex}}", "cas=x", "cas=")
}

func generateConfigEntries(g *generator) {
	if len(g.requests) == 0 && g.chance(70) { // otherwise, most routers and splitters are rejected
		g.add("PUT /v1/config", `{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"http"}}`).as(management)
	}
	kind, name := g.entryKindAndName()
	switch n := g.IntN(100); {
	case n < 55:
		cas := g.entryCASParam(kind, name)
		g.add("PUT /v1/config", g.mutate(8, g.configEntry(kind, name))).query(cas)
		if g.chance(60) {
			g.readEntries(kind, name).query(g.readOptions())
		}
	case n < 62:
		filter := g.maybe(15, "filter=Protocol==http", "filter=Name!=web", "filter=Meta.v1==x", "filter=x", "filter=x==1")
		g.readEntries(kind, "").query(filter, g.readOptions())
	case n < 72:
		cas := g.entryCASParam(kind, name)
		g.add("DELETE /v1/config/%s/%s", nil, kind, name).query(cas)
	case n < 75:
		path := g.pick("x", "x/web", "service-defaults/", "proxy-defaults/x", "mesh/x", "bound-api-gateway/none", "mesh")
		g.add(g.pick("GET", "DELETE")+" /v1/config/%s", nil, path)
	case n < 90:
		g.add("GET /v1/discovery-chain/%s", nil, g.pick(serviceNames...)).
			query(g.maybe(15, "compile-dc=dc2", "compile-dc="), g.readOptions()).volatile("Chain.AutoVirtualIPs")
	default:
		o := object{}
		g.set(o, 50, g.pick("OverrideProtocol", "override_protocol"), "tcp", "http", "grpc", "HTTP", "")
		g.set(o, 50, g.pick("OverrideConnectTimeout", "override_connect_timeout"), "3s", "5s", 1000, "-1s", "x")
		g.set(o, 50, g.pick("OverrideMeshGateway", "override_mesh_gateway"), object{"Mode": "local"}, object{"mode": "x"})
		g.add("POST /v1/discovery-chain/%s", g.mutate(10, o), g.pick(serviceNames...)).volatile("Chain.AutoVirtualIPs")
	}
}
