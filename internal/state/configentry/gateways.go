package configentry

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/configentry/apigateway"
)

// copyStatusFromStored copies the status of an API gateway or route, which clients cannot write, from the existing
// entry.
func copyStatusFromStored(e entry.Entry, old *Row) {
	if old == nil {
		return
	}
	existing, err := old.Entry()
	if err != nil {
		return
	}
	switch e := e.(type) {
	case *entry.APIGateway:
		e.Status = existing.(*entry.APIGateway).Status
	case *entry.HTTPRoute:
		e.Status = existing.(*entry.HTTPRoute).Status
	case *entry.TCPRoute:
		e.Status = existing.(*entry.TCPRoute).Status
	}
}

// addAPIGatewayUpdates adds to a change the API gateways and routes that it affects.
func (c *validator) addAPIGatewayUpdates(change *Change) error {
	switch c.Kind {
	case entry.KindServiceIntentions, entry.KindMesh, entry.KindExportedServices, entry.KindIngressGateway, entry.KindTerminatingGateway:
		return nil // they affect none
	}
	for _, u := range apigateway.Reconcile(proposedState{c}, c.Datacenter, c.Time) {
		content := Content{Kind: u.Kind, Name: u.Name}
		if u.Entry != nil {
			var err error
			if content.JSON, err = entry.Encode(u.Entry); err != nil {
				return fmt.Errorf("encode config entry: %w", err)
			}
		}
		if c.isProposedEntry(u.Kind, u.Name) {
			change.Entries[0] = content
		} else {
			change.Entries = append(change.Entries, content)
		}
	}
	return nil
}

// List implements apigateway.Source.
func (s proposedState) List(kind string) []entry.Entry {
	rows, _, err := List(nil, s.before.Tx, kind)
	if err != nil {
		return nil
	}
	all := make([]entry.Entry, 0, len(rows)+1)
	for _, r := range rows {
		if e, err := r.Entry(); err == nil && !s.isProposedEntry(r.Kind, r.Name) {
			all = append(all, e)
		}
	}
	if kind == s.Kind && s.validator.Entry != nil {
		all = append(all, s.validator.Entry)
		slices.SortStableFunc(all, func(a, b entry.Entry) int {
			_, first := a.Key()
			_, second := b.Key()
			return strings.Compare(strings.ToLower(first), strings.ToLower(second))
		})
	}
	return all
}
