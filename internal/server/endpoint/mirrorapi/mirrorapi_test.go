package mirrorapi_test

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/api/mirror"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/mirrorapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// token is allowed to read the resource that it names.
type token string

func (token) Resolve(_ context.Context, secret string) (authz.Authorizer, error) {
	return token(secret), nil
}
func (token) AllowPrefix(authz.Resource, string, authz.Access) bool { return false }

func (t token) Allow(r authz.Resource, _ string, a authz.Access) bool {
	return string(t) == string(r) && a == authz.Read
}

type unreachable struct{}

func (unreachable) Do(context.Context, string, string, url.Values, []byte) (int, http.Header, []byte, error) {
	return 0, nil, nil, errors.New("no route")
}

func TestStatusNeedsOperatorReadAndOmitsTheMirrorsToken(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mirrors := mirror.NewManager(unreachable{}, slog.New(slog.DiscardHandler))
		e := mirrorapi.New(endpoint.Deps{Authz: token("")}, mirrors)
		list := func(secret string) (string, error) {
			resp, err := e.Routes[0].Handle(t.Context(), &httpapi.Request{Options: query.Options{Token: secret}})
			if err != nil {
				return "", err
			}
			body, err := json.Marshal(resp.Body)
			return string(body), err
		}
		if got, err := list("operator"); got != "[]" {
			t.Errorf("without mirrors: got %s, %v; want []", got, err)
		}

		mirrors.SetSpecs([]mirror.Spec{{
			Datacenter: "west",
			Prefix:     "from/",
			Target:     "to/",
			Token:      "s3cret",
		}})
		go func() { _ = e.Tasks[0].Run(t.Context()) }()
		time.Sleep(90 * time.Second)
		got, err := list("operator")
		for _, want := range []string{`"west"`, `"Prefix":"from/"`, `"TargetPrefix":"to/"`, `"Lag":90`, "no route"} {
			if !strings.Contains(got, want) || strings.Contains(got, "s3cret") {
				t.Errorf("with a failing mirror: got %s, %v; want %s and no token", got, err, want)
			}
		}
		for _, secret := range []string{"", "key"} {
			if got, err := list(secret); !failure.Is(err, failure.PermissionDenied) {
				t.Errorf("token %q: got %s, %v; want a denial", secret, got, err)
			}
		}
	})
}
