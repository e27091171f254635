package sidecar

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/proxydefaults"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/jsonutil"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Times of queries.
const (
	wait     = 5 * time.Minute
	minPause = time.Second
	maxPause = 30 * time.Second
	// settle is the shortest time between two changes of the followed entries. Each of many proxies that are registered one
	// after the other changes them, and is already complete: see Refresh.
	settle = time.Second
)

// DefaultsWatcher reads the entries. Create it with New and call Run.
//
// Package local merges the entries into the registrations. This package reads them from a server, with one blocking query
// for each token with which proxies are registered.
//
// Source: the public documentation of the configuration entries service-defaults and proxy-defaults.
type DefaultsWatcher struct {
	state *local.State
	api   *client.Client
	log   *slog.Logger
	// reported contains the kinds and names of the entries whose errors have been logged.
	reported sync.Map
}

// NewDefaultsWatcher returns a Keeper for the proxies in state.
func NewDefaultsWatcher(state *local.State, api *client.Client, log *slog.Logger) *DefaultsWatcher {
	return &DefaultsWatcher{state: state, api: api, log: log}
}

// follower is a running query.
type follower struct {
	services []string
	stop     context.CancelFunc
}

// Run follows the entries until ctx ends.
func (k *DefaultsWatcher) Run(ctx context.Context, ready func()) error {
	ready()
	followers := map[string]follower{} // by token
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for {
		_, changed := k.state.Proxies().Watch()
		needed := k.state.DefaultsNeeded(false)
		for token, f := range followers {
			if !slices.Equal(needed[token], f.services) {
				f.stop()
				delete(followers, token)
			}
		}
		for token, services := range needed {
			if followers[token].stop != nil {
				continue
			}
			of, stop := context.WithCancel(ctx)
			followers[token] = follower{services: services, stop: stop}
			running.Go(func() { k.follow(of, token, services) })
		}
		backoff.Sleep(ctx, settle)
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// follow keeps the entries for one token current until ctx ends.
func (k *DefaultsWatcher) follow(ctx context.Context, token string, services []string) {
	ask := func(ctx context.Context, index uint64) (*proxydefaults.Entries, uint64, error) {
		return k.read(ctx, token, services, index)
	}
	for entries, err := range client.Watch(ctx, 0, backoff.New(minPause, maxPause), ask) {
		k.set(token, services, entries, err)
	}
}

// Refresh reads the entries for which proxies wait, so that they can be sent to the catalog.
func (k *DefaultsWatcher) Refresh(ctx context.Context) {
	for range 2 { // the entry of a service can name upstreams, whose entries are needed, too
		for token, services := range k.state.DefaultsNeeded(true) {
			entries, _, err := k.read(ctx, token, services, 0)
			k.set(token, services, entries, err)
		}
	}
}

func (k *DefaultsWatcher) read(ctx context.Context, token string, services []string, index uint64) (*proxydefaults.Entries, uint64, error) {
	answer, err := k.api.Get(ctx, "/v1/ctl/proxy-defaults", client.Options{
		Token: token, Stale: true, Index: index, Wait: wait, Query: url.Values{"service": services},
	}, nil)
	if err != nil {
		return nil, answer.Index, err
	}
	return k.decode(answer.Body, services), answer.Index, nil
}

// decode returns the entries in a response. Those that cannot be decoded are missing: another query would have the same
// response, and proxies that wait for it would never be in the catalog.
func (k *DefaultsWatcher) decode(body []byte, services []string) *proxydefaults.Entries {
	found := &proxydefaults.Entries{Services: map[string]*entry.ServiceDefaults{}}
	d := json.NewDecoder(bytes.NewReader(body))
	err := jsonutil.DecodeMembers(d, func(part string) error {
		switch part {
		case "Proxy":
			return decodeEntry(k, d, &found.Proxy, entry.KindProxyDefaults+"/"+entry.GlobalName, services)
		case "Services":
			return jsonutil.DecodeMembers(d, func(service string) error {
				var e *entry.ServiceDefaults
				err := decodeEntry(k, d, &e, entry.KindServiceDefaults+"/"+service, []string{service})
				found.Services[service] = e
				return err
			})
		default:
			return d.Decode(&json.RawMessage{})
		}
	})
	k.report("all", services, err)
	return found
}

// decodeEntry decodes the entry that follows in d. If that is not possible, it reports the error and leaves into unchanged.
// It fails only if d cannot continue after the entry.
func decodeEntry[T any](k *DefaultsWatcher, d *json.Decoder, into **T, name string, services []string) error {
	var text json.RawMessage
	if err := d.Decode(&text); err != nil {
		return err
	}
	var e *T
	var value any
	err := errors.Join(json.Unmarshal(text, &e), json.Unmarshal(text, &value))
	if err == nil && entry.ExceedsDepth(value, entry.MaxDepth) {
		// Older versions stored such entries. Servers could not decode a registration that contains one.
		err = fmt.Errorf("it has more than %d levels of nested objects and lists", entry.MaxDepth)
	}
	if err == nil {
		*into = e
	}
	k.report(name, services, err)
	return nil
}

// report logs that an entry cannot be decoded, once until it can be decoded again.
func (k *DefaultsWatcher) report(name string, services []string, err error) {
	if err == nil {
		k.reported.Delete(name)
		return
	}
	if _, known := k.reported.LoadOrStore(name, true); !known {
		k.log.Warn("a configuration entry cannot be decoded: proxies are registered without its settings until it is corrected",
			logging.KeyService, strings.Join(services, ", "), "entry", name, logging.KeyError, err)
	}
}

// set stores the result of a query. If a server refuses the query, proxies keep the settings that they have, and new ones
// are registered without the entries. Without a server they wait, because the catalog could not be reached either.
func (k *DefaultsWatcher) set(token string, services []string, entries *proxydefaults.Entries, err error) {
	if err != nil {
		var refused *client.StatusError
		if !errors.As(err, &refused) || refused.Status >= 500 {
			k.log.Debug("cannot read the configuration entries for proxies", logging.KeyError, err)
			return
		}
		if k.state.DefaultsNeeded(true)[token] == nil {
			return
		}
		k.log.Warn("proxies are registered without the settings of configuration entries", logging.KeyError, err)
		entries = nil
	}
	k.state.SetDefaults(token, services, entries)
}
