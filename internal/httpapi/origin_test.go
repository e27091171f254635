package httpapi

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
)

func TestOriginLimitsTheRoutes(t *testing.T) {
	shared := func(context.Context, *Request) (bool, error) { return true, nil }
	m := newMux(t, Config{Routes: []Route{
		{Method: "PUT", Pattern: "/local", Where: Local, Handle: noopHandler},
		{Method: "PUT", Pattern: "/ordinary", Where: Leader, Public: true, Handle: noopHandler},
		{Method: "PUT", Pattern: "/shared", Where: Leader, OwnedByPrimary: shared, Handle: noopHandler},
		{Method: "PUT", Pattern: "/servers", Where: Leader, Internal: true, Handle: noopHandler},
		{Method: "PUT", Pattern: "/agents", Where: Leader, Internal: true, ClientAgents: true, Handle: noopHandler},
	}})
	for _, c := range []struct {
		name    string
		from    Origin
		allowed []string
	}{
		{"the agent itself", InProcess, []string{"/local", "/ordinary", "/shared", "/servers", "/agents"}},
		{"a server", FromServer, []string{"/ordinary", "/shared", "/servers", "/agents"}},
		{"a client agent", FromClient, []string{"/ordinary", "/shared", "/agents"}},
		{"inside a request of a secondary datacenter", FromSecondary, []string{"/shared"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, path := range []string{"/local", "/ordinary", "/shared", "/servers", "/agents"} {
				want := http.StatusForbidden
				if slices.Contains(c.allowed, path) {
					want = http.StatusOK
				}
				req := &WireRequest{Method: "PUT", Path: path, From: c.from, FromAgent: true, Hops: 2, Agent: "server1"}
				if got := m.ServeWire(t.Context(), req); got.Status != want {
					t.Errorf("%s: got %d %s, want %d", path, got.Status, got.Body, want)
				}
			}
		})
	}
	req := &WireRequest{Method: "PUT", Path: "/ordinary", From: FromClient, Header: strings.Repeat("A: b\n", 1000)}
	if got := m.ServeWire(t.Context(), req); got.Status != http.StatusBadRequest {
		t.Errorf("1000 headers: got %d, want 400", got.Status)
	}
	req = &WireRequest{Method: "PUT", Path: "/ordinary", From: FromClient, Body: make([]byte, maxPublicBody+1)}
	if got := m.ServeWire(t.Context(), req); got.Status != http.StatusRequestEntityTooLarge {
		t.Errorf("a large body for a public route: got %d, want 413", got.Status)
	}
}

func TestOriginIsNotTransmitted(t *testing.T) {
	b, err := (&WireRequest{From: FromServer}).MarshalMsg(nil)
	if err != nil {
		t.Fatal(err)
	}
	got := WireRequest{From: FromClient}
	if _, err := got.UnmarshalMsg(b); err != nil || got.From != FromClient {
		t.Errorf("got the origin %d, %v, want %d", got.From, err, FromClient)
	}
}
