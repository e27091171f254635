package agent

import (
	"log/slog"
	"net/http"
	"testing"

	"github.com/ctl-sh/ctl/internal/agent/checks"
	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/hclfile"
)

func newEmptyServices() *localServices {
	log := slog.New(slog.DiscardHandler)
	return &localServices{state: local.New(local.Config{Node: local.Node{Name: "n"}, Logger: log}, checks.New(checks.Config{}))}
}

// TestInvalidDefinitionsAreRejected loads files with an invalid definition beside a valid one.
func TestInvalidDefinitionsAreRejected(t *testing.T) {
	t.Parallel()
	for _, text := range []string{`{"check": {"name": "x"}}`, `{"check": {"name": "x", "service_id": "nope", "ttl": "1s"}}`} {
		c, _, err := config.Load(config.Input{Sources: []hclfile.File{
			{Name: "good.json", Format: "json", Data: []byte(`{"service": {"name": "good"}}`)},
			{Name: "bad.json", Format: "json", Data: []byte(text)},
		}})
		if err != nil {
			t.Fatal(err)
		}
		s := newEmptyServices()
		_, err = s.parseAndValidateDefinitions(&config.Runtime{Config: c})
		if err == nil {
			t.Fatalf("%s was taken", text)
		}
		if got := failure.KindOf(err).HTTPStatus(); got != http.StatusInternalServerError {
			t.Errorf("status %d", got)
		}
		if got := s.state.Services(); len(got) != 0 {
			t.Errorf("registered %v", got)
		}
	}
}

// TestSidecarsInConfigFiles loads the definition of a service with a sidecar.
func TestSidecarsInConfigFiles(t *testing.T) {
	t.Parallel()
	c, _, err := config.Load(config.Input{Sources: []hclfile.File{
		{Name: "a.json", Format: "json", Data: []byte(`{"service": {"name": "x", "connect": {"sidecar_service": {"port": 20000}}}}`)},
	}})
	if err != nil {
		t.Fatal(err)
	}
	s := newEmptyServices()
	d, err := s.parseAndValidateDefinitions(&config.Runtime{Config: c})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.state.Reload(d.Services, d.Checks); err != nil || s.state.Service("x") == nil || s.state.Service("x-sidecar-proxy") == nil {
		t.Errorf("services %v, %v", s.state.Services(), err)
	}
}
