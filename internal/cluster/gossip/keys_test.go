package gossip_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

var (
	redKey  = base64.StdEncoding.EncodeToString([]byte("0123456789abcdef0123456789abcdef"))
	blueKey = base64.StdEncoding.EncodeToString([]byte("fedcba9876543210"))
)

func TestGossipKeys(t *testing.T) {
	for _, c := range []struct {
		name           string
		one, two       string // gossip keys
		lax            bool   // whether the first agent accepts unencrypted messages
		joins          bool
		joiner, joined string // texts in the error and in the other agent's log
	}{
		{"the same key", redKey, redKey, false, true, "", ""},
		{"no key", "", "", false, true, "", ""},
		{"another key", redKey, blueKey, false, false, "the remote agent uses a different gossip encryption key; compare `encrypt`",
			"encrypted with an unknown key"},
		{"a key missing here", redKey, "", false, false, "the remote agent uses gossip encryption; set `encrypt` on this agent",
			"message is not encrypted, but this agent uses gossip encryption"},
		{"a key missing there", "", redKey, false, false, "the remote agent does not use gossip encryption; set `encrypt` on that agent",
			"message is encrypted, but this agent has no gossip encryption key"},
		{"rolling it out", redKey, "", true, true, "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			withTestNetwork(t, func(t *testing.T, l *testNetwork) {
				one, two := l.clientConfig(1), l.clientConfig(2)
				one.EncryptKey, two.EncryptKey = c.one, c.two
				one.VerifyIncoming, one.VerifyOutgoing = !c.lax, !c.lax
				a, b := l.startAgent(one), l.startAgent(two)
				if a.Encrypted() != (c.one != "") || b.Encrypted() != (c.two != "") {
					t.Errorf("encrypted: %v, %v", a.Encrypted(), b.Encrypted())
				}
				_, err := b.Join(t.Context(), []string{"127.0.0.1"})
				time.Sleep(time.Second)
				if c.joins {
					if err != nil {
						t.Fatal(err)
					}
					waitForStatuses(t, 5*time.Second, "node-1=alive node-2=alive", a, b)
					return
				}
				if err == nil || !strings.Contains(err.Error(), c.joiner) {
					t.Errorf("the join fails with %v", err)
				}
				if !a.log.contains(c.joined) {
					t.Errorf("log of the other agent:\n%s", a.log)
				}
				for _, key := range []string{redKey, blueKey} {
					if a.log.contains(key) || b.log.contains(key) || strings.Contains(errText(err), key) {
						t.Error("an error or a log contains a gossip key")
					}
				}
			})
		})
	}
}

func TestKeyringFile(t *testing.T) {
	for _, c := range []struct {
		name      string
		file      string // content before the start; empty is no file
		key       string
		disabled  bool
		encrypted bool
		after     []string // keys in the file; nil is no file
		log, fail string
	}{
		{"made from the key", "", redKey, false, true, []string{redKey}, "", ""},
		{"wins over the key", `["` + blueKey + `"]`, redKey, false, true, []string{blueKey}, "the keyring file contains different keys", ""},
		{"disabled", "", redKey, true, true, nil, "", ""},
		{"disabled and ignored", `["` + blueKey + `"]`, "", true, false, []string{blueKey}, "", ""},
		{"none", "", "", false, false, nil, "", ""},
		{"corrupt", `["`, redKey, false, false, nil, "", "is corrupt"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			file := filepath.Join(dir, "serf", "local.keyring")
			if c.file != "" {
				mustWriteFile(t, file, c.file)
			}
			withTestNetwork(t, func(t *testing.T, l *testNetwork) {
				conf := l.clientConfig(1)
				conf.Dir, conf.EncryptKey, conf.DisableKeyringFile = dir, c.key, c.disabled
				if c.fail != "" {
					p, err := gossip.New(conf)
					if err != nil {
						t.Fatal(err)
					}
					err = p.Run(t.Context(), func() { t.Error("ready") })
					if err == nil || !strings.Contains(err.Error(), c.fail) {
						t.Errorf("got %v", err)
					}
					return
				}
				a := l.startAgent(conf)
				if a.Encrypted() != c.encrypted {
					t.Errorf("encrypted is %v", a.Encrypted())
				}
				if !a.log.contains(c.log) {
					t.Errorf("no %q in the log:\n%s", c.log, a.log)
				}
				if diff := cmp.Diff(c.after, readKeyringFile(t, file)); diff != "" {
					t.Error(diff)
				}
			})
		})
	}
}

func TestKeyRotation(t *testing.T) {
	dir := t.TempDir()
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		one, two := l.clientConfig(1), l.clientConfig(2)
		one.EncryptKey, two.EncryptKey = redKey, redKey
		one.Dir = dir
		a, b := l.startAgent(one), l.startAgent(two)
		b.mustJoin(a)
		waitForStatuses(t, 5*time.Second, "node-1=alive node-2=alive", a, b)
		if _, err := b.InstallKey(blueKey, 0); err != nil {
			t.Fatal(err)
		}
		if _, err := b.UseKey(blueKey, 0); err != nil {
			t.Fatal(err)
		}
		if _, err := b.RemoveKey(blueKey, 0); err == nil {
			t.Error("the key in use was removed")
		}
		if _, err := b.RemoveKey(redKey, 0); err != nil {
			t.Fatal(err)
		}
		got, err := b.MemberKeys(t.Context(), 0)
		if err != nil {
			t.Fatal(err)
		}
		want := []gossip.MemberKeys{
			{Name: "node-1", Status: gossip.StatusAlive, Keys: []string{blueKey}, Primary: blueKey},
			{Name: "node-2", Status: gossip.StatusAlive, Keys: []string{blueKey}, Primary: blueKey},
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Error(diff)
		}
		if diff := cmp.Diff([]string{blueKey}, readKeyringFile(t, filepath.Join(dir, "serf", "local.keyring"))); diff != "" {
			t.Error(diff)
		}
		if _, err := b.InstallKey("YWJj", 0); !failure.Is(err, failure.Invalid) {
			t.Errorf("a key of a wrong size: %v", err)
		}
		_, err = l.startAgent(l.clientConfig(3)).InstallKey(redKey, 0)
		if errText(err) != "node-3: Keyring is empty (encryption not enabled)" {
			t.Errorf("got %v", err)
		}
	})
}

func mustWriteFile(t *testing.T, file, content string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
}

func readKeyringFile(t *testing.T, file string) []string {
	t.Helper()
	b, err := os.ReadFile(file)
	if os.IsNotExist(err) {
		return nil
	}
	var keys []string
	if err == nil {
		err = json.Unmarshal(b, &keys)
	}
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

func TestMemberKeys(t *testing.T) {
	withTestNetwork(t, func(t *testing.T, l *testNetwork) {
		var pools []*agent
		for n := 1; n <= 3; n++ {
			c := l.clientConfig(n)
			c.EncryptKey = redKey
			pools = append(pools, l.startAgent(c))
		}
		a, b, c := pools[0], pools[1], pools[2]
		b.mustJoin(a)
		c.mustJoin(a)
		waitForStatuses(t, 5*time.Second, "node-1=alive node-2=alive node-3=alive", a, b, c)
		if _, err := a.InstallKey(blueKey, 0); err != nil {
			t.Fatal(err)
		}
		if _, err := a.UseKey(blueKey, 0); err != nil {
			t.Fatal(err)
		}
		both := func(n int, problem string) gossip.MemberKeys {
			k := gossip.MemberKeys{Name: fmt.Sprint("node-", n), Problem: problem}
			if problem == "" {
				k.Keys, k.Primary = []string{blueKey, redKey}, blueKey
			}
			return k
		}
		expect := func(when string, want ...gossip.MemberKeys) {
			t.Helper()
			got, err := b.MemberKeys(t.Context(), 0)
			if diff := cmp.Diff(want, got, cmpopts.IgnoreFields(gossip.MemberKeys{}, "Status")); err != nil || diff != "" {
				t.Errorf("%s: %v\n%s", when, err, diff)
			}
		}
		expect("all alive", both(1, ""), both(2, ""), both(3, ""))
		l.net.Cut("127.0.0.3", "127.0.0.2")
		expect("one is heard through others only", both(1, ""), both(2, ""), both(3, "no response"))
		c.kill()
		waitForStatuses(t, 30*time.Second, "node-1=alive node-2=alive node-3=failed", a, b)
		expect("one is dead", both(1, ""), both(2, ""), both(3, "member has failed"))
		if err := a.ForceLeave(t.Context(), "node-3", false); err != nil {
			t.Fatal(err)
		}
		waitForStatuses(t, 30*time.Second, "node-1=alive node-2=alive node-3=left", a, b)
		expect("one left", both(1, ""), both(2, ""))

		done, cancel := context.WithCancelCause(t.Context())
		stopped := errors.New("the caller has ended")
		cancel(stopped)
		if _, err := b.MemberKeys(done, 0); !errors.Is(err, stopped) && err != nil {
			t.Errorf("a caller whose context ended got %v", err)
		}
		if _, err := l.startAgent(l.clientConfig(4)).MemberKeys(t.Context(), 0); errText(err) != "node-4: Keyring is empty (encryption not enabled)" {
			t.Errorf("without encryption: %v", err)
		}
	})
}

func TestNormalizeKey(t *testing.T) {
	for _, c := range []struct{ key, want string }{
		{redKey, ""},
		{"YWJj", "Invalid key: key size must be 16, 24 or 32 bytes"},
		{"", "Invalid key: key size must be 16, 24 or 32 bytes"},
		{"not base64!", "gossip encryption key is not valid base64; run `ctl keygen` to generate one"},
	} {
		got, err := gossip.NormalizeKey(c.key)
		if errText(err) != c.want || c.want == "" && got != c.key || err != nil && !failure.Is(err, failure.Invalid) {
			t.Errorf("%q: %q, %v", c.key, got, err)
		}
	}
}

func TestEncryptedByKeyOrKeyring(t *testing.T) {
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "serf"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "serf", "local.keyring"), []byte("[]"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name   string
		config gossip.Config
		want   bool
	}{
		{"nothing", gossip.Config{Dir: t.TempDir()}, false},
		{"a key", gossip.Config{EncryptKey: blueKey}, true},
		{"a keyring of an earlier run", gossip.Config{Dir: dir}, true},
		{"a keyring that is not to be used", gossip.Config{Dir: dir, DisableKeyringFile: true}, false},
	} {
		if got := c.config.Encrypted(); got != c.want {
			t.Errorf("%s: encrypted %t, want %t", c.name, got, c.want)
		}
	}
}
