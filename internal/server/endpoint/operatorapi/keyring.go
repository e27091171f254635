package operatorapi

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// KeyPool manages the encryption keys of a gossip pool; gossip.Pool implements it.
type KeyPool interface {
	// MemberKeys returns the keys of all members except those that left, or the reason why a
	// member's keys are unknown.
	MemberKeys(ctx context.Context, relayFactor uint8) ([]gossip.MemberKeys, error)
	// InstallKey, UseKey and RemoveKey change the keys of every alive member. They fail if a member
	// did not make the change; the report contains its error.
	InstallKey(key string, relayFactor uint8) (gossip.KeyReport, error)
	UseKey(key string, relayFactor uint8) (gossip.KeyReport, error)
	RemoveKey(key string, relayFactor uint8) (gossip.KeyReport, error)
}

// namedKeyringPool is a gossip pool with its names in responses.
type namedKeyringPool struct {
	KeyPool
	wan bool
	dc  string
}

// String returns the pool's name in messages.
func (p namedKeyringPool) String() string {
	if p.wan {
		return "WAN"
	}
	return p.dc + " (LAN)"
}

// keyringPools returns the pools, the WAN pool first.
func (a *operatorAPI) keyringPools() []namedKeyringPool {
	var pools []namedKeyringPool
	if a.WANKeys != nil {
		pools = append(pools, namedKeyringPool{a.WANKeys, true, a.Datacenter})
	}
	return append(pools, namedKeyringPool{a.LANKeys, false, a.Datacenter})
}

// keyringResponse is the response for one pool.
type keyringResponse struct {
	WAN         bool
	Datacenter  string
	Segment     string
	Messages    map[string]string `json:",omitempty"`
	Keys        map[string]int
	PrimaryKeys map[string]int
	NumNodes    int
}

// keyBody is the request body of a key change.
type keyBody struct{ Key string }

func (a *operatorAPI) keyringRoutes() []httpapi.Route {
	const pattern = "/v1/operator/keyring"
	routes := []httpapi.Route{
		{Method: http.MethodGet, Pattern: pattern, Handle: a.handleListGossipKeys},
		{Method: http.MethodPost, Pattern: pattern, Handle: a.keyringOpHandler(installKey)},
		{Method: http.MethodPut, Pattern: pattern, Handle: a.keyringOpHandler(useKey)},
		{Method: http.MethodDelete, Pattern: pattern, Handle: a.keyringOpHandler(removeKey), MaxBody: maxKeyRequestBytes},
	}
	for i := range routes {
		routes[i].Where = httpapi.Server
	}
	return routes
}

// maxKeyRequestBytes is the maximum size of a request body, well above that of a key in JSON.
const maxKeyRequestBytes = 4 << 10

// maxRelayFactor is the maximum relay factor of Serf.
const maxRelayFactor = 5

func parseRelayFactor(r *httpapi.Request) (uint8, error) {
	text := r.Query.Get("relay-factor")
	if text == "" {
		return 0, nil
	}
	n, err := strconv.ParseUint(text, 10, 8)
	if err != nil || n > maxRelayFactor {
		return 0, failure.Newf(failure.BadRequest, "Invalid relay-factor %q: must be a number from 0 to %d", text, maxRelayFactor)
	}
	return uint8(n), nil
}

// parseLocalOnly parses the parameter "local-only", which is true if it has no value.
func parseLocalOnly(r *httpapi.Request) (bool, error) {
	text := r.Query.Get("local-only")
	if text == "" {
		return r.Has("local-only"), nil
	}
	only, err := strconv.ParseBool(text)
	if err != nil {
		return false, failure.Newf(failure.BadRequest, "Invalid local-only %q: must be true or false", text)
	}
	return only, nil
}

func (a *operatorAPI) handleListGossipKeys(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	relayFactor, err := parseRelayFactor(r)
	if err != nil {
		return nil, err
	}
	local, err := parseLocalOnly(r)
	if err != nil {
		return nil, err
	}
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Keyring, "", authz.Read); err != nil {
		return nil, err
	}
	rows, errs := []keyringResponse{}, poolErrors{}
	for _, p := range a.keyringPools() {
		if p.wan && local {
			continue
		}
		members, err := p.MemberKeys(ctx, relayFactor)
		if err != nil {
			errs.add(p, err.Error())
			continue
		}
		row := keyringResponse{WAN: p.wan, Datacenter: p.dc, Keys: map[string]int{}, PrimaryKeys: map[string]int{}}
		for _, m := range members {
			row.addMemberKeys(m)
		}
		if unresponsive := describeMatchingMembers(members, func(m gossip.MemberKeys) bool { return m.Problem != "" && m.Status != gossip.StatusFailed }); len(unresponsive) > 0 {
			errs.add(p, fmt.Sprintf("cannot list keys on %d of %d members: %s", len(unresponsive), row.NumNodes, strings.Join(unresponsive, ", ")))
		}
		rows = append(rows, row)
	}
	if err := errs.combinedError(); err != nil {
		return nil, err
	}
	return &httpapi.Response{Body: rows}, nil
}

// addMemberKeys adds the keys of a member to the counts. Failed members were not queried and do not count.
func (k *keyringResponse) addMemberKeys(m gossip.MemberKeys) {
	if m.Problem != "" {
		if k.Messages == nil {
			k.Messages = map[string]string{}
		}
		k.Messages[m.Name] = "cannot list keys: " + m.Problem
	}
	if m.Status == gossip.StatusFailed {
		return
	}
	k.NumNodes++
	for _, key := range m.Keys {
		k.Keys[key]++
	}
	if m.Primary != "" {
		k.PrimaryKeys[m.Primary]++
	}
}

// describeMatchingMembers returns the names of the members that match, with their errors.
func describeMatchingMembers(members []gossip.MemberKeys, match func(gossip.MemberKeys) bool) []string {
	var names []string
	for _, m := range members {
		switch {
		case !match(m):
		case m.Problem != "":
			names = append(names, m.Name+" ("+m.Problem+")")
		default:
			names = append(names, m.Name)
		}
	}
	return names
}

// keyringOp is an operation that changes keys.
type keyringOp struct {
	// check returns the reason to reject the change, or "", given the keys of a pool's members. If check is nil, the
	// members are not queried.
	check func(key string, members []gossip.MemberKeys) string
	apply func(p KeyPool, key string, relayFactor uint8) (gossip.KeyReport, error)
}

var (
	installKey = keyringOp{apply: KeyPool.InstallKey}
	useKey     = keyringOp{check: reasonNotToUseKey, apply: KeyPool.UseKey}
	removeKey  = keyringOp{check: reasonNotToRemoveKey, apply: KeyPool.RemoveKey}
)

// reasonNotToUseKey returns "" if all members that would receive messages encrypted with the key can decrypt them. A
// failed member receives none, so it does not prevent the change.
func reasonNotToUseKey(key string, members []gossip.MemberKeys) string {
	members = slices.DeleteFunc(slices.Clone(members), func(m gossip.MemberKeys) bool { return m.Status == gossip.StatusFailed })
	if missing := describeMatchingMembers(members, func(m gossip.MemberKeys) bool { return m.Problem == "" && !slices.Contains(m.Keys, key) }); len(missing) > 0 {
		return "cannot change the primary key because these members do not have the new key and would be cut off: " + strings.Join(missing, ", ") + "; install it first"
	}
	if unresponsive := describeMatchingMembers(members, func(m gossip.MemberKeys) bool { return m.Problem != "" }); len(unresponsive) > 0 {
		return "cannot change the primary key because these members have not confirmed that they have the new key: " + strings.Join(unresponsive, ", ") + "; try again when they respond, or remove them from the cluster"
	}
	return ""
}

// reasonNotToRemoveKey returns "" if no member encrypts with the key, not even one that is down, because it would still
// use the key when it comes back.
func reasonNotToRemoveKey(key string, members []gossip.MemberKeys) string {
	if users := describeMatchingMembers(members, func(m gossip.MemberKeys) bool { return m.Problem == "" && m.Primary == key }); len(users) > 0 {
		return "cannot remove the key because it is the primary key on these members: " + strings.Join(users, ", ") + "; switch to another primary key first"
	}
	if unresponsive := describeMatchingMembers(members, func(m gossip.MemberKeys) bool { return m.Problem != "" }); len(unresponsive) > 0 {
		return "cannot remove the key because these members may still be using it: " + strings.Join(unresponsive, ", ") +
			"; restart them, or remove them with force-leave"
	}
	return ""
}

// keyringOpHandler returns the handler for a key change. It checks all pools first, then changes them one by one.
func (a *operatorAPI) keyringOpHandler(c keyringOp) httpapi.Handler {
	return func(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
		if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Keyring, "", authz.Write); err != nil {
			return nil, err
		}
		key, relayFactor, err := parseKeyringRequest(r)
		if err != nil {
			return nil, err
		}
		a.keyringMu.Lock()
		defer a.keyringMu.Unlock()
		pools := a.keyringPools()
		if c.check != nil {
			if err := checkKeyringOpIsSafe(ctx, c, pools, key, relayFactor); err != nil {
				return nil, err
			}
		}
		errs := poolErrors{}
		for _, p := range pools {
			if report, err := c.apply(p.KeyPool, key, relayFactor); err != nil {
				errs.add(p, formatWithMemberErrors(err, report)+describeUnreachedMembers(ctx, p, relayFactor, report))
			}
		}
		return nil, errs.combinedError()
	}
}

func checkKeyringOpIsSafe(ctx context.Context, c keyringOp, pools []namedKeyringPool, key string, relayFactor uint8) error {
	errs := poolErrors{}
	for _, p := range pools {
		members, err := p.MemberKeys(ctx, relayFactor)
		if err != nil {
			errs.add(p, err.Error())
		} else if reason := c.check(key, members); reason != "" {
			errs.add(p, reason)
		}
	}
	return errs.combinedError()
}

// formatWithMemberErrors returns the text of err followed by the members' errors.
func formatWithMemberErrors(err error, report gossip.KeyReport) string {
	text := err.Error()
	for _, name := range slices.Sorted(maps.Keys(report.Messages)) {
		text += "; " + name + ": " + report.Messages[name]
	}
	return text
}

// describeUnreachedMembers names the alive members that a change did not reach. The report only contains their number,
// so it lists those that still do not respond.
func describeUnreachedMembers(ctx context.Context, p KeyPool, relayFactor uint8, report gossip.KeyReport) string {
	if report.NumResp >= report.NumNodes {
		return ""
	}
	members, err := p.MemberKeys(ctx, relayFactor)
	if err != nil {
		return ""
	}
	unresponsive := describeMatchingMembers(members, func(m gossip.MemberKeys) bool { return m.Problem != "" })
	if len(unresponsive) == 0 {
		return "; all members are responding now, so run the command again"
	}
	return "; unreachable members: " + strings.Join(unresponsive, ", ") + "; run the command again when they respond, or remove them from the cluster"
}

func parseKeyringRequest(r *httpapi.Request) (key string, relayFactor uint8, err error) {
	var body keyBody
	if err := r.DecodeBody(&body, false); err != nil {
		return "", 0, err
	}
	if relayFactor, err = parseRelayFactor(r); err != nil {
		return "", 0, err
	}
	local, err := parseLocalOnly(r)
	if err != nil {
		return "", 0, err
	}
	switch {
	case local:
		return "", 0, failure.New(failure.BadRequest, "local-only is valid only when listing keys, because changes must reach all members")
	case body.Key == "":
		return "", 0, failure.New(failure.BadRequest, "Missing key: specify a base64-encoded Key")
	}
	key, err = gossip.NormalizeKey(body.Key)
	return key, relayFactor, err
}

// poolErrors collects errors by pool.
type poolErrors struct{ list []string }

func (l *poolErrors) add(p namedKeyringPool, text string) {
	l.list = append(l.list, p.String()+": "+text)
}

// combinedError returns the errors as one, or nil if there are none.
func (l *poolErrors) combinedError() error {
	switch len(l.list) {
	case 0:
		return nil
	case 1:
		return failure.New(failure.Invalid, "1 error occurred:\n\t* "+l.list[0]+"\n")
	default:
		return failure.Newf(failure.Invalid, "%d errors occurred:\n\t* %s\n", len(l.list), strings.Join(l.list, "\n\t* "))
	}
}
