package client_test

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/api/client"
)

func TestIsSafeRequest(t *testing.T) {
	for request, want := range map[[2]string]bool{
		{"GET", "/v1/kv/a"}:                                      true,
		{"HEAD", "/v1/kv/a"}:                                     true,
		{"PUT", "/v1/kv/a"}:                                      false,
		{"DELETE", "/v1/kv/a"}:                                   false,
		{"POST", "/v1/connect/intentions"}:                       false,
		{"POST", "/v1/discovery-chain/web"}:                      true,
		{"PUT", "/v1/discovery-chain/web"}:                       false,
		{"POST", "/v1/acl/templated-policy/preview/{name}"}:      true,
		{"POST", "/v1/internal/acl/authorize"}:                   true,
		{"POST", "/v1/agent/connect/authorize"}:                  true,
		{"POST", "/v1/ctl/config/check"}:                         true,
		{"POST", "/v1/kv/v1/internal/acl/authorize"}:             false,
		{"POST", "/v1/internal/acl/authorize/of-another-object"}: false,
	} {
		if got := client.IsSafeRequest(request[0], request[1]); got != want {
			t.Errorf("%s %s changes nothing: %t, want %t", request[0], request[1], got, want)
		}
	}
}
