package kv_test

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/kv"
)

// ForEachChild and ListPage seek past the keys below a child. For any bytes in keys and separators, they must return
// what ListKeys returns, which visits every key.
func TestSeekingListsMatchListKeys(t *testing.T) {
	t.Parallel()
	rnd := rand.New(rand.NewPCG(1, 1))
	alphabet := []string{"a", "/", "\x7f", "\x80", "é", "ê", "\xfe", "\xff"}
	db := openDB(t)
	for index := range uint64(300) {
		key := ""
		for range 1 + rnd.IntN(4) {
			key += alphabet[rnd.IntN(len(alphabet))]
		}
		setEntry(t, db, index+1, key, "")
	}
	tx, _ := db.Read()
	for _, prefix := range []string{"", "a", "\xff"} {
		for _, separator := range alphabet {
			want, _, err := kv.ListKeys(t.Context(), nil, tx, prefix, separator, nil)
			if err != nil {
				t.Fatal(err)
			}
			var paged []string
			for after, more := "", true; more && len(paged) <= len(want); after = paged[len(paged)-1] {
				var page []*kv.Entry
				if page, more, _, err = kv.ListPage(t.Context(), nil, tx, prefix, separator, after, 3, nil); err != nil {
					t.Fatal(err)
				}
				for _, e := range page {
					paged = append(paged, e.Key)
				}
			}
			if !slices.Equal(paged, want) {
				t.Errorf("ListPage(%q, %q):\n got %q\nwant %q", prefix, separator, paged, want)
			}

			want = slices.DeleteFunc(want, func(key string) bool { return key == prefix })
			var children []string
			err = kv.ForEachChild(tx, prefix, separator, func(child string) error {
				if children = append(children, child); len(children) > len(want) {
					return errors.New("too many children")
				}
				return nil
			})
			if err != nil || !slices.Equal(children, want) {
				t.Errorf("ForEachChild(%q, %q): %v\n got %q\nwant %q", prefix, separator, err, children, want)
			}
		}
	}
}
