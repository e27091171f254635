package auth

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"net/http"
	"path/filepath"
	"sync"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/durable"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Tokens are the secrets of the tokens that an agent uses. Their names in JSON are those of the file.
type Tokens struct {
	Default       string `json:"default,omitempty"`
	Agent         string `json:"agent,omitempty"`
	AgentRecovery string `json:"agent_recovery,omitempty"`
	Replication   string `json:"replication,omitempty"`
	ConfigFile    string `json:"config_file_service_registration,omitempty"`
	DNS           string `json:"dns,omitempty"`
}

// of returns the token with a name of the HTTP API, also with its names in older versions of Consul. It is nil for an
// unknown name.
func (t *Tokens) of(name string) *string {
	switch name {
	case "default", "acl_token":
		return &t.Default
	case "agent", "acl_agent_token":
		return &t.Agent
	case "agent_recovery", "agent_master", "acl_agent_master_token":
		return &t.AgentRecovery
	case "replication", "acl_replication_token":
		return &t.Replication
	case "config_file_service_registration":
		return &t.ConfigFile
	case "dns":
		return &t.DNS
	default:
		return nil
	}
}

// merge returns the tokens with those of over in place of their own.
func (t Tokens) merge(over Tokens) Tokens {
	return Tokens{
		cmp.Or(over.Default, t.Default), cmp.Or(over.Agent, t.Agent), cmp.Or(over.AgentRecovery, t.AgentRecovery),
		cmp.Or(over.Replication, t.Replication), cmp.Or(over.ConfigFile, t.ConfigFile), cmp.Or(over.DNS, t.DNS),
	}
}

// File is the file in the data directory with the tokens that were set through the API.
const File = "acl-tokens"

// Store contains the tokens that an agent uses: those of its configuration, and those that were set through the API, which
// have precedence. It may be used concurrently.
type Store struct {
	path string // "" if tokens are not stored

	mu              sync.RWMutex
	configured, set Tokens
	changed         func() // may be nil
}

// OpenStore returns the tokens of the configuration and, if dir is not "", those that the data directory contains.
func OpenStore(configured Tokens, dir string) (*Store, error) {
	s := &Store{configured: configured}
	if dir == "" {
		return s, nil
	}
	s.path = filepath.Join(dir, File)
	b, err := durable.Read(s.path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err == nil {
		err = json.Unmarshal(b, &s.set)
	}
	if err != nil {
		return nil, failure.Newf(failure.Invalid, "read the tokens of the agent from %s: %w; correct or remove the file", s.path, err)
	}
	return s, nil
}

// Configure replaces the tokens of the configuration.
func (s *Store) Configure(t Tokens) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.configured = t
	s.notify()
}

// OnChange sets the function that is called after tokens were set. It must neither block nor use the Store.
func (s *Store) OnChange(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed = f
}

func (s *Store) notify() {
	if s.changed != nil {
		s.changed()
	}
}

// Get returns the tokens that have effect.
func (s *Store) Get() Tokens {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.configured.merge(s.set)
}

// Default returns the token of requests without one, or "".
func (s *Store) Default() string { return s.Get().Default }

// Own returns the token for the work of the agent itself, or "".
func (s *Store) Own() string {
	t := s.Get()
	return cmp.Or(t.Agent, t.Default)
}

// DNS returns the token for answering DNS queries, or "".
func (s *Store) DNS() string {
	t := s.Get()
	return cmp.Or(t.DNS, t.Default)
}

// ReplicationToken returns the token for requests to the primary datacenter, or "".
func (s *Store) ReplicationToken() string { return s.Get().Replication }

// ConfigFile returns the token of services and checks in configuration files that have none, or "".
func (s *Store) ConfigFile() string {
	t := s.Get()
	return cmp.Or(t.ConfigFile, t.Default)
}

// Set sets a token, and stores it if the agent stores tokens. It fails as NotFound if there is no token with this name.
func (s *Store) Set(name, secret string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := s.set
	token := changed.of(name)
	if token == nil {
		return failure.Newf(failure.NotFound, "Token %q is unknown", name)
	}
	*token = secret
	if s.path != "" {
		b, err := json.Marshal(changed)
		if err == nil {
			err = durable.Write(s.path, b)
		}
		if err != nil {
			return failure.Newf(failure.NotStored, "store the token: %w", err)
		}
	}
	s.set = changed
	s.notify()
	return nil
}

// Routes returns the route that sets the tokens.
func (s *Store) Routes(resolver *Resolver) []httpapi.Route {
	return []httpapi.Route{{Method: http.MethodPut, Pattern: "/v1/agent/token/{name}", Where: httpapi.Local, Handle: func(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
		if !resolver.Enabled() {
			return nil, &httpapi.StatusError{Status: http.StatusUnauthorized, Text: failure.TextACLDisabled}
		}
		if err := authz.Require(ctx, resolver.Strict(), r.Options.Token, authz.Agent, resolver.cfg.Node, authz.Write); err != nil {
			return nil, err
		}
		var b struct{ Token string }
		if err := r.DecodeBody(&b, true); err != nil {
			return nil, err
		}
		err := s.Set(r.PathValue("name"), b.Token)
		if err == nil {
			resolver.refused.clear("@") // the agent lacked rights only until now
		}
		return &httpapi.Response{}, err
	}}}
}
