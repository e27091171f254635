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

// CheckKey returns a gossip key in the form in which keyrings list it. It fails with Invalid if
// the key is not base64 of 16, 24 or 32 bytes.
func CheckKey(key string) (string, error) {
	raw, err := keyring.Decode(key)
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
	NumResp  int               // members that answered
	Messages map[string]string // errors of members, by name
}

// InstallKey adds a key to the keyring of every member, which can then decrypt with it. Like the
// other changes of keys, it waits until all alive members have answered, but at most a few
// seconds. It fails if a member did not answer or did not make the change; the report has the
// details.
func (p *Pool) InstallKey(key string, relayFactor uint8) (KeyReport, error) {
	if _, err := keyring.Decode(key); err != nil {
		return KeyReport{}, failure.Wrap(failure.Invalid, err)
	}
	return p.keys.change((*serf.KeyManager).InstallKeyWithOptions, key, relayFactor)
}

// UseKey makes every member encrypt with a key that is in its keyring.
func (p *Pool) UseKey(key string, relayFactor uint8) (KeyReport, error) {
	return p.keys.change((*serf.KeyManager).UseKeyWithOptions, key, relayFactor)
}

// RemoveKey deletes a key from the keyring of every member. Members refuse this for the key with
// which they encrypt.
func (p *Pool) RemoveKey(key string, relayFactor uint8) (KeyReport, error) {
	return p.keys.change((*serf.KeyManager).RemoveKeyWithOptions, key, relayFactor)
}

// keyRequests sends requests about keys to the members.
type keyRequests struct {
	members *membership
}

type keyChange func(*serf.KeyManager, string, *serf.KeyRequestOptions) (*serf.KeyResponse, error)

func (k *keyRequests) change(change keyChange, key string, relayFactor uint8) (KeyReport, error) {
	s, err := k.members.running()
	if err != nil {
		return KeyReport{}, err
	}
	if !s.serf.EncryptionEnabled() {
		return KeyReport{}, errNoKeyring(k.members.local().Name)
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
	problemSilent = "it did not answer"
	problemFailed = "it is failed"
	// problemRefused precedes the member's message.
	problemRefused = "it refused: "
)

// keyAttempts is how often a member that does not answer is asked. Requests and answers are UDP
// packets, which can be lost.
const keyAttempts = 2

// MemberKeys asks every alive member for its keys. It returns all members except those that
// left, sorted by name.
//
// It waits until all alive members have answered, but at most a few seconds for each of two
// attempts, and no longer than ctx. It fails if the pool does not run, if the request cannot be
// sent, or if no member has keys; the error then names the members.
func (p *Pool) MemberKeys(ctx context.Context, relayFactor uint8) ([]MemberKeys, error) {
	return p.keys.list(ctx, relayFactor)
}

func (k *keyRequests) list(ctx context.Context, relayFactor uint8) ([]MemberKeys, error) {
	s, err := k.members.running()
	if err != nil {
		return nil, err
	}
	answers := map[string]MemberKeys{}
	for range keyAttempts {
		if err := k.ask(ctx, s.serf, relayFactor, answers); err != nil {
			return nil, err
		}
		if len(k.silent(answers)) == 0 {
			break
		}
	}
	if without := withoutKeyring(answers); !s.serf.EncryptionEnabled() && len(without) == len(answers) {
		return nil, errNoKeyring(without...)
	}
	var all []MemberKeys
	for _, m := range k.members.all() {
		if m.Status == StatusLeft {
			continue
		}
		keys, ok := answers[m.Name]
		switch {
		case !ok && m.Status == StatusFailed:
			keys.Problem = problemFailed
		case !ok:
			keys.Problem = problemSilent
		}
		keys.Name, keys.Status = m.Name, m.Status
		all = append(all, keys)
	}
	return all, nil
}

// withoutKeyring returns the names of the members that answered that they have no keyring.
func withoutKeyring(answers map[string]MemberKeys) []string {
	var names []string
	for name, k := range answers {
		if k.Problem == problemRefused+keyring.TextEmpty {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// silent returns the names of the alive members that have not answered.
func (k *keyRequests) silent(answers map[string]MemberKeys) []string {
	var names []string
	for _, m := range k.members.all() {
		if _, ok := answers[m.Name]; !ok && m.Status == StatusAlive {
			names = append(names, m.Name)
		}
	}
	return names
}

// maxFilter is the number of names that fit into a query.
const maxFilter = 8

// ask asks the members that have not answered, and adds their answers.
func (k *keyRequests) ask(ctx context.Context, s *serf.Serf, relayFactor uint8, answers map[string]MemberKeys) error {
	params := s.DefaultQueryParams()
	params.RelayFactor = relayFactor
	if silent := k.silent(answers); len(answers) > 0 && len(silent) <= maxFilter {
		params.FilterNodes = silent
	}
	resp, err := s.Query(keyring.ListQuery, keyring.ListRequest(), params)
	if err != nil {
		return fmt.Errorf("query the members' keys: %w", err)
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
			answers[r.From] = memberKeysOf(r.Payload)
			if len(k.silent(answers)) == 0 {
				return nil
			}
		case <-timeout.C:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// memberKeysOf decodes a member's answer.
func memberKeysOf(payload []byte) MemberKeys {
	a, err := keyring.ParseAnswer(payload)
	k := MemberKeys{Keys: a.Keys, Primary: a.Primary}
	switch {
	case err != nil:
		k.Problem = fmt.Sprintf("its response cannot be decoded: %v", err)
	case !a.OK:
		k.Problem = problemRefused + a.Message
	}
	return k
}
