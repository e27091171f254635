package clusterhealth

import (
	"errors"
	"net/http"
	"strings"

	consulapi "github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/api/client"
)

// staleRead allows a response without a leader.
var staleRead = client.Options{Stale: true}

func isNotFound(err error) bool { return client.StatusCode(err) == http.StatusNotFound }

// DescribeError returns the reason why a request failed. For a denied request it is a phrase such as "the token lacks
// operator:read".
func DescribeError(err error) string {
	if response, ok := errors.AsType[consulapi.StatusError](err); ok && response.Code == http.StatusForbidden {
		if _, rest, found := strings.Cut(response.Body, "lacks permission '"); found { // the wording is part of Consul's API
			permission, _, _ := strings.Cut(rest, "'")
			return "the token lacks " + permission
		}
	}
	return err.Error()
}
