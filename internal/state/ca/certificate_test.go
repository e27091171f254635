package ca_test

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/server/signer"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
)

// newTestCA creates a root and returns its signer and private key.
func newTestCA(t *testing.T, serial uint64) (*signer.Signer, string) {
	t.Helper()
	key, text, err := signer.NewKey(ca.KeyEC, 256)
	if err != nil {
		t.Fatal(err)
	}
	root, err := signer.NewRoot("cluster", key, serial, time.Unix(1e9, 0), 24*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	s, err := signer.NewSigner(root, text)
	if err != nil {
		t.Fatal(err)
	}
	return s, text
}

// TestPruneRemovesCrossSignedCerts rotates twice and drops the first root: only the
// certificate that the second root signed for the third one still leads to a listed root.
func TestPruneRemovesCrossSignedCerts(t *testing.T) {
	db := storetest.Open(t, ca.Module())
	var signers []*signer.Signer
	var chain []string // the newest signature first
	replaces := ""
	for i := range uint64(3) {
		s, key := newTestCA(t, i+1)
		if i > 0 {
			signature, err := signers[i-1].CrossSign(s.Root, 10+i, time.Unix(1e9, 0))
			if err != nil {
				t.Fatal(err)
			}
			chain = append([]string{signature}, chain...)
		}
		root := *s.Root
		root.Intermediates = chain
		storetest.Apply(t, db, 5+i, ca.TypeInstallRoot, &ca.InstallRoot{Root: root, Key: key, Settings: newSettings(nil), ClusterID: "cluster", Replaces: replaces})
		signers, replaces = append(signers, s), root.ID
	}
	for _, c := range []struct {
		name string
		drop string
		want []string
	}{
		{"the first root", signers[0].Root.ID, chain[:1]},
		{"the second root", signers[1].Root.ID, chain[:0]},
	} {
		t.Run(c.name, func(t *testing.T) {
			storetest.Apply(t, db, 9, ca.TypePrune, &ca.Prune{IDs: []string{c.drop}})
			list, _ := listRoots(t, db)
			if d := cmp.Diff(c.want, list[0].Intermediates); d != "" {
				t.Errorf("intermediates of the active root (-want +got):\n%s", d)
			}
		})
	}
}
