package acl_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/cli/cmd/acl"
	"github.com/hashicorp/consul/api"
)

type responses = map[string]clitest.Response

const (
	anonymousID = "00000000-0000-0000-0000-000000000002"
	policyID    = "4b7c9a1e-0000-4000-8000-000000000001"
	policy      = `{"ID":"` + policyID + `","Name":"p","Description":"d","Rules":"acl = \"read\""}`
	tokenFields = `"AccessorID":"` + anonymousID + `","SecretID":"s","Description":"d","Policies":[{"ID":"` + policyID + `","Name":"p"}]`
	tokenText   = "AccessorID:       " + anonymousID + "\nSecretID:         s\nDescription:      d\nLocal:            false\n" +
		"Create Time:      0001-01-01 00:00:00 +0000 UTC\nPolicies:\n"
)

func TestTextOutput(t *testing.T) {
	t.Parallel()
	const policyText = "ID:           " + policyID + "\nName:         p\nDescription:  d\nDatacenters:  \nRules:\nacl = \"read\"\n"
	clitest.Check(t, acl.NewCommand, []clitest.Case{
		{
			Name: "policy list", Args: "acl policy list", Responses: responses{"GET /v1/acl/policies": {Body: "[" + policy + "]"}},
			Out: "p:\n   ID:           " + policyID + "\n   Description:  d\n   Datacenters:  \n\n",
		},
		{Name: "empty list", Args: "acl role list", Responses: responses{"GET /v1/acl/roles": {Body: "[]"}}},
		{
			Name: "the ID takes precedence over the name", Args: "acl policy read -name other -id " + policyID,
			Responses: responses{"GET /v1/acl/policy/" + policyID: {Body: policy}}, Out: policyText,
		},
		{
			Name: "role list", Args: "acl role list",
			Responses: responses{"GET /v1/acl/roles": {Body: `[{"ID":"1","Name":"r","ServiceIdentities":[{"ServiceName":"web"}],
				"TemplatedPolicies":[{"TemplateName":"builtin/node","TemplateVariables":{"Name":"n1"}}]}]`}},
			Out: "r:\n   ID:           1\n   Description:  \n   Service Identities:\n      web (Datacenters: all)\n" +
				"   Templated Policies:\n      builtin/node\n         Name: n1\n         Datacenters: all\n\n",
		},
		{
			Name: "auth method list", Args: "acl auth-method list",
			Responses: responses{"GET /v1/acl/auth-methods": {Body: `[{"Name":"j","Type":"jwt","DisplayName":"J"}]`}},
			Out:       "j:\n   Type:         jwt\n   DisplayName:  J\n   Description:  \n\n",
		},
		{
			Name: "binding rules of a method", Args: "acl binding-rule list -method j",
			Responses: responses{"GET /v1/acl/binding-rules?authmethod=j": {Body: `[{"ID":"1","AuthMethod":"j","BindType":"role","BindName":"r"}]`}},
			Out:       "1:\n   AuthMethod:   j\n   Description:  \n   BindType:     role\n   BindName:     r\n   Selector:     \n\n",
		},
		{
			Name: "templated policy list", Args: "acl templated-policy list",
			Responses: responses{"GET /v1/acl/templated-policies": {Body: `{"b":{"TemplateName":"b","Schema":"x"},"a":{"TemplateName":"a"}}`}},
			Out:       "a\nb\n",
		},
		{
			Name: "anonymous token by its deprecated flag", Args: "acl token read -id anonymous",
			Responses: responses{"GET /v1/acl/token/" + anonymousID: {Body: "{" + tokenFields + "}"}},
			Out:       tokenText + "   " + policyID + " - p\n\n",
		},
		{Name: "role without links", Args: "acl role create -name r", Code: 1, Err: "a role requires at least one"},
		{Name: "malformed identity", Args: "acl token create -service-identity a:b:c", Code: 1, Err: "invalid service identity"},
		{
			Name: "replace and append", Args: "acl token update -id anonymous -role-name a -append-role-name b",
			Code: 1, Err: "cannot both replace and append roles",
		},
		{
			Name: "agent token from stdin", Args: "acl set-agent-token -stale agent -", In: "s\n",
			Responses: responses{"PUT /v1/agent/token/agent": {}}, Out: "ACL token \"agent\" set successfully\n",
		},
	})
}

func TestExpandedToken(t *testing.T) {
	t.Parallel()
	agent := clitest.NewAgent(t, responses{
		"GET /v1/acl/token/" + anonymousID: {Body: "{" + tokenFields + "}"},
		"GET /v1/acl/token/" + anonymousID + "?expanded=true": {Body: "{" + tokenFields + `,
			"NodeIdentities":[{"NodeName":"n","Datacenter":"dc1"}],"ExpandedPolicies":[` + policy + `,
			{"ID":"1","Name":"synthetic-policy-1","Description":"synthetic policy for node identity \"n\"","Rules":"\nnode \"n\" {}"}]}`},
	})
	got := clitest.Do(t, acl.NewCommand, clitest.Run{Args: strings.Fields("acl token read -id anonymous -expanded"), Agent: agent})
	want := tokenText + "\tPolicy Name: p\n\t\tID: " + policyID + "\n\t\tDescription: d\n\t\tRules:\n\t\t\tacl = \"read\"\n\n" +
		"Node Identities:\n\tName: n (Datacenter: dc1)\n\t\tDescription: synthetic policy for node identity \"n\"\n" +
		"\t\tRules:\n\t\t\tnode \"n\" {}\n\n=== End of"
	if !strings.HasPrefix(got.Out, want) {
		t.Errorf("got\n%s%s\nwant it to begin with\n%s", got.Out, got.Err, want)
	}
}

func TestTokenUpdate(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string]string{
		"-description=":                                      "d [p] [web:]",
		"-policy-name q":                                     "d [q] [web:]",
		"-merge-policies -policy-name q":                     "d [p q] [web:]",
		"-policy-id 4b7c":                                    "d [" + policyID + "] [web:]",
		"-append-service-identity web:dc2":                   "d [p] [web:dc2]",
		"-merge-service-identities -service-identity db:dc1": "d [p] [web: db:dc1]",
	} {
		agent := clitest.NewAgent(t, responses{
			"GET /v1/acl/policies":             {Body: "[" + policy + "]"},
			"GET /v1/acl/token/" + anonymousID: {Body: "{" + tokenFields + `,"ServiceIdentities":[{"ServiceName":"web"}]}`},
			"PUT /v1/acl/token/" + anonymousID: {Body: "{}"},
		})
		result := clitest.Do(t, acl.NewCommand, clitest.Run{Args: strings.Fields("acl token update -id anonymous " + flags), Agent: agent})
		requests := agent.Requests()
		var sent api.ACLToken
		if result.Code != 0 || json.Unmarshal([]byte(requests[len(requests)-1].Body), &sent) != nil {
			t.Fatalf("%s: got %+v, want a token to be written", flags, result)
		}
		var policies, services []string
		for _, l := range sent.Policies {
			policies = append(policies, cmp.Or(l.Name, l.ID))
		}
		for _, s := range sent.ServiceIdentities {
			services = append(services, s.ServiceName+":"+strings.Join(s.Datacenters, ","))
		}
		if got := fmt.Sprintf("%s %v %v", sent.Description, policies, services); got != want {
			t.Errorf("%s: wrote %q, want %q", flags, got, want)
		}
	}
}
