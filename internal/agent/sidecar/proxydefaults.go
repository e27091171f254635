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

// Query timing.
const (
	blockingQueryWait = 5 * time.Minute
	minBackoff        = time.Second
	maxBackoff        = 30 * time.Second
	// debounceInterval is the minimum time between two changes to the set of watched entries. Each of many proxies that
	// are registered in a row changes that set, and already has its defaults: see Refresh.
	debounceInterval = time.Second
)

// DefaultsWatcher watches the config entries that provide proxy defaults. Create it with NewDefaultsWatcher and call
// Run.
//
// Package local merges the entries into the registrations. DefaultsWatcher reads them from a server, with one blocking
// query for each token with which proxies are registered.
//
// Source: the public documentation of the config entries service-defaults and proxy-defaults.
type DefaultsWatcher struct {
	state *local.State
	api   *client.Client
	log   *slog.Logger
	// reported contains the kinds and names of the entries whose errors have been logged.
	reported sync.Map
}

// NewDefaultsWatcher returns a DefaultsWatcher for the proxies in state.
func NewDefaultsWatcher(state *local.State, api *client.Client, log *slog.Logger) *DefaultsWatcher {
	return &DefaultsWatcher{state: state, api: api, log: log}
}

// tokenWatch is the running blocking query for one token.
type tokenWatch struct {
	services []string
	stop     context.CancelFunc
}

// Run watches the entries until ctx is canceled.
func (k *DefaultsWatcher) Run(ctx context.Context, ready func()) error {
	ready()
	watches := map[string]tokenWatch{} // by token
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for {
		_, changed := k.state.Proxies().Watch()
		needed := k.state.DefaultsNeeded(false)
		for token, f := range watches {
			if !slices.Equal(needed[token], f.services) {
				f.stop()
				delete(watches, token)
			}
		}
		for token, services := range needed {
			if watches[token].stop != nil {
				continue
			}
			childCtx, stop := context.WithCancel(ctx)
			watches[token] = tokenWatch{services: services, stop: stop}
			running.Go(func() { k.watchConfigEntries(childCtx, token, services) })
		}
		backoff.Sleep(ctx, debounceInterval)
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// watchConfigEntries keeps the entries for one token current until ctx is canceled.
func (k *DefaultsWatcher) watchConfigEntries(ctx context.Context, token string, services []string) {
	fetch := func(ctx context.Context, index uint64) (*proxydefaults.Entries, uint64, error) {
		return k.fetchConfigEntries(ctx, token, services, index)
	}
	for entries, err := range client.Watch(ctx, 0, backoff.New(minBackoff, maxBackoff), fetch) {
		k.applyQueryResult(token, services, entries, err)
	}
}

// Refresh reads the entries that proxies are waiting for, so that the proxies can be sent to the catalog.
func (k *DefaultsWatcher) Refresh(ctx context.Context) {
	for range 2 { // the entry of a service can name upstreams, whose entries are needed, too
		for token, services := range k.state.DefaultsNeeded(true) {
			entries, _, err := k.fetchConfigEntries(ctx, token, services, 0)
			k.applyQueryResult(token, services, entries, err)
		}
	}
}

func (k *DefaultsWatcher) fetchConfigEntries(ctx context.Context, token string, services []string, waitIndex uint64) (*proxydefaults.Entries, uint64, error) {
	resp, err := k.api.Get(ctx, "/v1/ctl/proxy-defaults", client.Options{
		Token: token, Stale: true, Index: waitIndex, Wait: blockingQueryWait, Query: url.Values{"service": services},
	}, nil)
	if err != nil {
		return nil, resp.Index, err
	}
	return k.decodeConfigEntries(resp.Body, services), resp.Index, nil
}

// decodeConfigEntries returns the entries in a response. Those that cannot be decoded are missing: another query would
// have the same response, and proxies that wait for it would never be in the catalog.
func (k *DefaultsWatcher) decodeConfigEntries(body []byte, services []string) *proxydefaults.Entries {
	found := &proxydefaults.Entries{Services: map[string]*entry.ServiceDefaults{}}
	d := json.NewDecoder(bytes.NewReader(body))
	err := jsonutil.DecodeMembers(d, func(field string) error {
		switch field {
		case "Proxy":
			return decodeEntryOrLog(k, d, &found.Proxy, entry.KindProxyDefaults+"/"+entry.GlobalName, services)
		case "Services":
			return jsonutil.DecodeMembers(d, func(service string) error {
				var e *entry.ServiceDefaults
				err := decodeEntryOrLog(k, d, &e, entry.KindServiceDefaults+"/"+service, []string{service})
				found.Services[service] = e
				return err
			})
		default:
			return d.Decode(&json.RawMessage{})
		}
	})
	k.logDecodeErrorOnce("all", services, err)
	return found
}

// decodeEntryOrLog decodes the next entry in d. If that is not possible, it logs the error and leaves into unchanged.
// It fails only if d cannot continue after the entry.
func decodeEntryOrLog[T any](k *DefaultsWatcher, d *json.Decoder, into **T, name string, services []string) error {
	var text json.RawMessage
	if err := d.Decode(&text); err != nil {
		return err
	}
	var e *T
	var value any
	err := errors.Join(json.Unmarshal(text, &e), json.Unmarshal(text, &value))
	if err == nil && entry.ExceedsDepth(value, entry.MaxDepth) {
		// Older versions stored such entries. Servers could not decode a registration that contains one.
		err = fmt.Errorf("objects and lists are nested more than %d levels deep", entry.MaxDepth)
	}
	if err == nil {
		*into = e
	}
	k.logDecodeErrorOnce(name, services, err)
	return nil
}

// logDecodeErrorOnce logs that an entry cannot be decoded, once until it can be decoded again.
func (k *DefaultsWatcher) logDecodeErrorOnce(name string, services []string, err error) {
	if err == nil {
		k.reported.Delete(name)
		return
	}
	if _, known := k.reported.LoadOrStore(name, true); !known {
		k.log.Warn("failed to decode config entry; proxies will be registered without its settings until it is fixed",
			logging.KeyService, strings.Join(services, ", "), "entry", name, logging.KeyError, err)
	}
}

// applyQueryResult stores the result of a query. If a server rejects the query, proxies keep the settings that they
// have, and new ones are registered without the entries. Without a server they wait, because the catalog would be
// unreachable too.
func (k *DefaultsWatcher) applyQueryResult(token string, services []string, entries *proxydefaults.Entries, err error) {
	if err != nil {
		var statusErr *client.StatusError
		if !errors.As(err, &statusErr) || statusErr.Status >= 500 {
			k.log.Debug("failed to read config entries for proxies", logging.KeyError, err)
			return
		}
		if k.state.DefaultsNeeded(true)[token] == nil {
			return
		}
		k.log.Warn("registering proxies without the settings from config entries", logging.KeyError, err)
		entries = nil
	}
	k.state.SetDefaults(token, services, entries)
}
