package aclapi_test

import (
	"strings"
	"testing"
)

const (
	chosenAccessor = "AAAAAAAA-1111-1111-1111-111111111111"
	chosenSecret   = "bbbbbbbb-1111-1111-1111-111111111111"
	chosenToken    = "acl/token/" + chosenAccessor
)

// TestRecordedResponses checks the status and a part of responses that were recorded from Consul 1.16.4.
func TestRecordedResponses(t *testing.T) {
	s := newBootstrappedServer(t)
	policy := s.createObject("PUT acl/policy", `{"Name":"p"}`, "ID")
	s.expectResponse("PUT acl/token", `{"AccessorID":"`+chosenAccessor+`","SecretID":"`+chosenSecret+
		`","Description":"deployments","ExpirationTime":"9000-01-01T00:00:00+02:00"}`, "200 ")
	for _, c := range []struct{ request, body, status, want string }{
		{"PUT " + chosenToken + "/clone", `{}`, "200", `"Description":"deployments"`},
		{"PUT " + chosenToken + "/clone", `{"Description":"new"}`, "200", `"Description":"new"`},
		{"GET " + strings.ToLower(chosenToken), "", "200", `"ExpirationTime":"9000-01-01T00:00:00+02:00"`},
		{"PUT " + chosenToken, `{"ExpirationTime":"8999-12-31T22:00:00Z"}`, "200", `"9000-01-01T00:00:00+02:00"`},
		{"PUT acl/token", `{"SecretID":"` + strings.ToLower(chosenAccessor) + `"}`, "500", "SecretID is already in use"},
		{"PUT acl/token", `{"AccessorID":"` + chosenSecret + `"}`, "500", "AccessorID is already in use"},
		{"PUT acl/token", `{"SecretID":"00000000-0000-0000-0000-000000000009"}`, "500", "are reserved"},
		{"PUT acl/token", `{"ExpirationTL":"1h"}`, "400", `Token decoding failed: json: unknown field "ExpirationTL"`},
		{"PUT acl/token", `{"Hash":"","CreateIndex":1,"CreateTime":"0001-01-01T00:00:00Z"}`, "200", ""},
		{
			"PUT acl/token/",
			`{"ServiceIdentities":[{"ServiceName":"a","Datacenters":["z"]},{"ServiceName":"a","Datacenters":["z","b"]}]}`,
			"200", `"ServiceIdentities":[{"ServiceName":"a","Datacenters":["b","z"]}]`,
		},
		{
			"PUT acl/role",
			`{"Name":"r","NodeIdentities":[{"NodeName":"n","Datacenter":"d"},{"NodeName":"n","Datacenter":"d"}]}`,
			"200", `"NodeIdentities":[{"NodeName":"n","Datacenter":"d"}]`,
		},
		{"PUT acl/role", `{"Name":"q","Roles":[]}`, "400", `Role decoding failed: json: unknown field "Roles"`},
		{"PUT acl/policy", `{"Name":"a/"}`, "200", `"Name":"a/"`},
		{"PUT acl/policy", `{"Name":"` + strings.Repeat("a", 129) + `"}`, "500", "invalid Name"},
		{"GET acl/policy/name/a%252F", "", "200", `"Name":"a/"`},
		{"GET acl/policy/" + strings.ToUpper(policy), "", "200", `"Name":"p"`},
		{"GET acl/policy/", "", "400", "Missing policy ID"},
		{"DELETE acl/policy/x", "", "500", "UUID must be 36 characters"},
		{"GET acl/tokens?role=x", "", "500", "UUID must be 36 characters"},
		{"PUT acl/bootstrap", `{"BootstrapSecret":"x"}`, "403", "no longer allowed"},
		{"PUT acl/auth-method/m", `{"Type":"jwt","Config":{"JWKSURL":"http://127.0.0.1"}}`, "200", `"Name":"m"`},
		{"PUT acl/auth-method", `{"Name":"m","Config":{"JWKSURL":"http://127.0.0.1"}}`, "200", `"Type":"jwt"`},
		{"POST internal/acl/authorize", `[{"Resource":"key","Access":"Write-Prefix"}]`, "200", `"Allow":true`},
	} {
		if got := s.expectResponse(c.request, c.body, c.status); !strings.Contains(got, c.want) {
			t.Errorf("%s %s: %s, want %s", c.request, c.body, got, c.want)
		}
	}
}

func TestTemplateVariableIsReturnedInLowerCase(t *testing.T) {
	s := newBootstrappedServer(t)
	body := `{"TemplatedPolicies":[{"TemplateName":"builtin/service","TemplateVariables":{"Name":"web"}}]}`
	const want = `"TemplateVariables":{"name":"web"}`
	if got := s.doRequest("PUT acl/token", body); !strings.Contains(got, want) {
		t.Errorf("%s: %s, want %s", body, got, want)
	}
}
