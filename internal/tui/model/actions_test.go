package model

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/source"
)

// TestOperatorActionIsListedOnce writes the visible key, whose change is reported before or after the response.
func TestOperatorActionIsListedOnce(t *testing.T) {
	const own, other = "ctl key a saved", "a was updated (1 bytes)"
	for _, c := range []struct {
		name string
		do   func(m *Model, changed func(), done func(error))
		want string
	}{
		{"the change first", func(_ *Model, changed func(), done func(error)) { changed(); done(nil) }, own},
		{"the response first", func(_ *Model, changed func(), done func(error)) { done(nil); changed() }, own},
		{"another client before", func(_ *Model, changed func(), done func(error)) { changed(); done(errors.New("conflict")) }, other + "; could not write key a conflict"},
		{"another client afterwards", func(_ *Model, changed func(), done func(error)) { changed(); done(nil); changed() }, own + "; " + other},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := New(time.Now)
			m.SetInterest(source.Interest{Key: "a"})
			var k *keySection
			for _, s := range m.sections {
				if found, ok := s.(*keySection); ok {
					k = found
				}
			}
			k.set(source.Key{Key: "a", Found: true, ModifyIndex: 1}, false)
			index := uint64(1)
			put := source.PutKey{Key: "a"}
			m.BeginAction(put)
			c.do(m, func() {
				index++
				k.set(source.Key{Key: "a", Found: true, ModifyIndex: index, Value: []byte("x")}, false)
			}, func(err error) { m.FinishAction(put, "key a saved", err) })
			var got []string
			for _, e := range m.recent.rows.View() {
				got = append(got, fmt.Sprint(e.Object, " ", e.Text))
			}
			if all := strings.Join(got, "; "); all != c.want {
				t.Errorf("events %q, want %q", all, c.want)
			}
		})
	}
}
