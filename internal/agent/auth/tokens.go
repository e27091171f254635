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

// Tokens are the secrets of the tokens that an agent uses. The JSON names are those in TokensFile.
type Tokens struct {
	Default       string `json:"default,omitempty"`
	Agent         string `json:"agent,omitempty"`
	AgentRecovery string `json:"agent_recovery,omitempty"`
	Replication   string `json:"replication,omitempty"`
	ConfigFile    string `json:"config_file_service_registration,omitempty"`
	DNS           string `json:"dns,omitempty"`
}

// fieldByName returns the token that has this name in the HTTP API, including the names in older Consul versions. It
// returns nil for an unknown name.
func (t *Tokens) fieldByName(name string) *string {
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

// withOverrides returns t with the nonempty tokens of overrides in place of its own.
func (t Tokens) withOverrides(overrides Tokens) Tokens {
	return Tokens{
		cmp.Or(overrides.Default, t.Default), cmp.Or(overrides.Agent, t.Agent), cmp.Or(overrides.AgentRecovery, t.AgentRecovery),
		cmp.Or(overrides.Replication, t.Replication), cmp.Or(overrides.ConfigFile, t.ConfigFile), cmp.Or(overrides.DNS, t.DNS),
	}
}

// TokensFile is the file in the data directory with the tokens that were set through the API.
const TokensFile = "acl-tokens"

// Store contains the tokens that an agent uses: those of its configuration, and those that were set through the API,
// which have precedence. It may be used concurrently.
type Store struct {
	path     string // "" if tokens are not stored
	onChange func()

	mu                    sync.RWMutex
	configured, overrides Tokens
}

// OpenStore returns the tokens of the configuration and, if dir is not "", those that the data directory contains.
// onChange is called after tokens were set. It must neither block nor use the Store.
func OpenStore(configured Tokens, dir string, onChange func()) (*Store, error) {
	s := &Store{configured: configured, onChange: onChange}
	if dir == "" {
		return s, nil
	}
	s.path = filepath.Join(dir, TokensFile)
	b, err := durable.Read(s.path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err == nil {
		err = json.Unmarshal(b, &s.overrides)
	}
	if err != nil {
		return nil, failure.Newf(failure.Invalid, "read agent tokens from %s: %w; fix or remove the file", s.path, err)
	}
	return s, nil
}

// Configure replaces the tokens of the configuration.
func (s *Store) Configure(t Tokens) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.configured = t
	s.onChange()
}

// Get returns the effective tokens.
func (s *Store) Get() Tokens {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.configured.withOverrides(s.overrides)
}

// DefaultToken returns the token for requests without one, or "".
func (s *Store) DefaultToken() string { return s.Get().Default }

// AgentToken returns the token for the agent's own operations, or "".
func (s *Store) AgentToken() string {
	t := s.Get()
	return cmp.Or(t.Agent, t.Default)
}

// DNSToken returns the token for answering DNS queries, or "".
func (s *Store) DNSToken() string {
	t := s.Get()
	return cmp.Or(t.DNS, t.Default)
}

// ReplicationToken returns the token for requests to the primary datacenter, or "".
func (s *Store) ReplicationToken() string { return s.Get().Replication }

// ConfigFileToken returns the token of services and checks in configuration files that have none, or "".
func (s *Store) ConfigFileToken() string {
	t := s.Get()
	return cmp.Or(t.ConfigFile, t.Default)
}

// Set sets a token, and stores it if the agent stores tokens. It fails as NotFound if there is no token with this name.
func (s *Store) Set(name, secret string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := s.overrides
	token := changed.fieldByName(name)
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
			return failure.Newf(failure.NotStored, "persist token: %w", err)
		}
	}
	s.overrides = changed
	s.onChange()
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
			resolver.denials.clearForClient("@") // the agent may have the missing permissions now
		}
		return &httpapi.Response{}, err
	}}}
}
