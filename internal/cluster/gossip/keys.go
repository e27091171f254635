package gossip

import (
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/serf/serf"

	"github.com/ctl-sh/ctl/internal/cluster/gossip/keyring"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// NormalizeKey returns a gossip key in the form in which keyrings list it. It fails with Invalid if
// the key is not base64 of 16, 24 or 32 bytes.
func NormalizeKey(key string) (string, error) {
	raw, err := keyring.DecodeKey(key)
	if err != nil {
		return "", failure.Wrap(failure.Invalid, err)
	}
	return base64.StdEncoding.EncodeToString(raw), nil
}

// errNoKeyring is the error of members without encryption.
func errNoKeyring(names ...string) error {
	return failure.New(failure.Invalid, strings.Join(names, ", ")+": "+keyring.TextEmpty)
}

// KeyReport is the result of a change to the keys of all members.
type KeyReport struct {
	NumNodes int               // alive members
	NumResp  int               // members that responded
	Messages map[string]string // errors of members, by name
}

// InstallKey adds a key to every member's keyring, so that the member can decrypt with it. Like the other keyring
// changes, it waits until all alive members have responded, but at most a few seconds. It fails if a member did not
// respond or did not make the change; the report has the details.
func (p *Pool) InstallKey(key string, relayFactor uint8) (KeyReport, error) {
	if _, err := keyring.DecodeKey(key); err != nil {
		return KeyReport{}, failure.Wrap(failure.Invalid, err)
	}
	return p.keys.changeKeyring((*serf.KeyManager).InstallKeyWithOptions, key, relayFactor)
}

// UseKey makes every member encrypt with a key that is in its keyring.
func (p *Pool) UseKey(key string, relayFactor uint8) (KeyReport, error) {
	return p.keys.changeKeyring((*serf.KeyManager).UseKeyWithOptions, key, relayFactor)
}

// RemoveKey deletes a key from every member's keyring. Members reject this for their primary key.
func (p *Pool) RemoveKey(key string, relayFactor uint8) (KeyReport, error) {
	return p.keys.changeKeyring((*serf.KeyManager).RemoveKeyWithOptions, key, relayFactor)
}

// keyringClient sends keyring requests to the members.
type keyringClient struct {
	members *membership
}

type keyChange func(*serf.KeyManager, string, *serf.KeyRequestOptions) (*serf.KeyResponse, error)

func (k *keyringClient) changeKeyring(change keyChange, key string, relayFactor uint8) (KeyReport, error) {
	s, err := k.members.requireRunningSerf()
	if err != nil {
		return KeyReport{}, err
	}
	if !s.serf.EncryptionEnabled() {
		return KeyReport{}, errNoKeyring(k.members.localMember().Name)
	}
	r, err := change(s.serf.KeyManager(), key, &serf.KeyRequestOptions{RelayFactor: relayFactor})
	if r == nil {
		return KeyReport{}, err
	}
	return KeyReport{NumNodes: r.NumNodes, NumResp: r.NumResp, Messages: r.Messages}, err
}

// MemberKeys is the keyring of one member.
type MemberKeys struct {
	Name   string
	Status Status
	// Keys are all keys with which the member can decrypt; Primary is the key with which it
	// encrypts.
	Keys    []string
	Primary string
	// Problem is the reason why the keys are unknown; empty if they are known.
	Problem string
}

// Problems of members.
const (
	problemNoResponse = "no response"
	problemFailed     = "member has failed"
	// problemRejected precedes the member's message.
	problemRejected = "request rejected: "
)

// keyAttempts is how often an unresponsive member is queried. Requests and responses are UDP packets, which can be
// lost.
const keyAttempts = 2

// MemberKeys queries every alive member for its keys. It returns all members except those that left, sorted by name.
//
// It waits until all alive members have responded, but at most a few seconds for each of two attempts, and no longer
// than ctx. It fails if the pool is not running, if the request cannot be sent, or if no member has keys; the error
// then names the members.
func (p *Pool) MemberKeys(ctx context.Context, relayFactor uint8) ([]MemberKeys, error) {
	return p.keys.listMemberKeys(ctx, relayFactor)
}

func (k *keyringClient) listMemberKeys(ctx context.Context, relayFactor uint8) ([]MemberKeys, error) {
	s, err := k.members.requireRunningSerf()
	if err != nil {
		return nil, err
	}
	responses := map[string]MemberKeys{}
	for range keyAttempts {
		if err := k.queryMissingMemberKeys(ctx, s.serf, relayFactor, responses); err != nil {
			return nil, err
		}
		if len(k.membersWithoutResponse(responses)) == 0 {
			break
		}
	}
	if without := membersWithoutKeyring(responses); !s.serf.EncryptionEnabled() && len(without) == len(responses) {
		return nil, errNoKeyring(without...)
	}
	var all []MemberKeys
	for _, m := range k.members.sortedMembers() {
		if m.Status == StatusLeft {
			continue
		}
		keys, ok := responses[m.Name]
		switch {
		case !ok && m.Status == StatusFailed:
			keys.Problem = problemFailed
		case !ok:
			keys.Problem = problemNoResponse
		}
		keys.Name, keys.Status = m.Name, m.Status
		all = append(all, keys)
	}
	return all, nil
}

// membersWithoutKeyring returns the names of the members that responded that they have no keyring.
func membersWithoutKeyring(responses map[string]MemberKeys) []string {
	var names []string
	for name, k := range responses {
		if k.Problem == problemRejected+keyring.TextEmpty {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// membersWithoutResponse returns the names of the alive members that have not responded.
func (k *keyringClient) membersWithoutResponse(responses map[string]MemberKeys) []string {
	var names []string
	for _, m := range k.members.sortedMembers() {
		if _, ok := responses[m.Name]; !ok && m.Status == StatusAlive {
			names = append(names, m.Name)
		}
	}
	return names
}

// maxFilter is the number of names that fit into a query.
const maxFilter = 8

// queryMissingMemberKeys queries the members that have not responded yet, and adds to responses.
func (k *keyringClient) queryMissingMemberKeys(ctx context.Context, s *serf.Serf, relayFactor uint8, responses map[string]MemberKeys) error {
	params := s.DefaultQueryParams()
	params.RelayFactor = relayFactor
	if silent := k.membersWithoutResponse(responses); len(responses) > 0 && len(silent) <= maxFilter {
		params.FilterNodes = silent
	}
	resp, err := s.Query(keyring.ListQuery, keyring.EncodeListRequest(), params)
	if err != nil {
		return fmt.Errorf("query member keyrings: %w", err)
	}
	defer resp.Close()
	timeout := time.NewTimer(params.Timeout)
	defer timeout.Stop()
	for {
		select {
		case r, ok := <-resp.ResponseCh():
			if !ok {
				return nil
			}
			responses[r.From] = decodeMemberKeys(r.Payload)
			if len(k.membersWithoutResponse(responses)) == 0 {
				return nil
			}
		case <-timeout.C:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// decodeMemberKeys decodes a member's response.
func decodeMemberKeys(payload []byte) MemberKeys {
	a, err := keyring.ParseResponse(payload)
	k := MemberKeys{Keys: a.Keys, Primary: a.Primary}
	switch {
	case err != nil:
		k.Problem = fmt.Sprintf("cannot decode response: %v", err)
	case !a.OK:
		k.Problem = problemRejected + a.Message
	}
	return k
}
