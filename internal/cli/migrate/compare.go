package migrate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/cli/manifest"
)

// comparison is the difference between the clusters.
type comparison struct {
	seen    map[string]uint64 // as in part, if all changes succeed
	changes []manifest.Change // in the order of dependencies
	made    map[uint64]copied // the journal's records of the changes
}

// again makes the next pass compare an object again. exists is true if the old cluster has it.
func (c *comparison) again(id string, exists bool) {
	if exists {
		delete(c.seen, id)
	} else {
		c.seen[id] = 0
	}
}

// Reasons to leave an object as it is in the new cluster.
const (
	reasonOther   = "the new cluster has another one with this name"
	reasonBoth    = "it was changed in both clusters"
	reasonDeleted = "it was changed in the new cluster, and deleted in the old one"
	reasonSecret  = "the new cluster has another token with this secret, %s"
	reasonRights  = "it refers to the %s, and the new cluster has another one with this name, with other rights"
	reasonAll     = "the old cluster has no object of this kind any more, so the copy stays"
)

// maxRead is the number of changed objects above which reading all of them is faster than one by one.
const maxRead = 500

// decision is the result of the comparison of an object.
type decision struct {
	change bool
	reason string // why it is left, or ""; an object that was only changed in the new cluster needs none
}

// decide compares an object. The hashes are those of its specs in the old and in the new cluster, or 0 if there is none; c is
// the last copy, if there was one.
func decide(from, to uint64, c copied, known bool) decision {
	switch {
	case from == to:
		return decision{}
	case known && (to == c.before || to == c.after), !known && to == 0:
		return decision{change: true} // no other client has changed the copy
	case !known && from == 0, known && from == c.after:
		return decision{} // only the new cluster has it, or has changed it
	case !known:
		return decision{reason: reasonOther}
	case from == 0:
		return decision{reason: reasonDeleted}
	default:
		return decision{reason: reasonBoth}
	}
}

// compare returns the changes that a part needs. After the first pass, it only reads the objects that were changed in the old
// cluster.
func (m *Migration) compare(ctx context.Context, p *part) (*comparison, error) {
	source, omitted, err := p.list(ctx, m.From)
	if err != nil {
		return nil, fmt.Errorf("read the old cluster: %w", err)
	}
	c := &comparison{seen: make(map[string]uint64, len(source)), made: map[uint64]copied{}}
	wanted := make(map[string]*manifest.Document, len(source))
	kinds := map[string]bool{} // that the old cluster has
	var names []string         // of the changed objects
	left := map[string]bool{}
	for i := range source {
		d := &source[i]
		id := identity(d.Kind, d.Name)
		if err := d.CheckEnforced(); err != nil { // here, so that a plan shows it, too
			left[id] = true
			m.leave(Fail, d.Kind, d.Name, err.Error())
			continue
		}
		wanted[id], c.seen[id], kinds[d.Kind] = d, hash(d.Spec), true
		if p.seen[id] != c.seen[id] {
			names = append(names, d.Name)
		}
	}
	for _, o := range omitted {
		left[identity(o.Kind, o.Name)] = true
		m.leave(Leave, o.Kind, o.Name, o.Reason)
	}
	for id := range p.seen {
		if _, exists := c.seen[id]; !exists {
			_, name, _ := strings.Cut(id, " ")
			names = append(names, name)
		}
	}
	if p.seen != nil && len(names) == 0 {
		return c, nil
	}
	var target []manifest.Document
	var fixed []manifest.Omitted // objects of the new cluster that cannot be replaced
	if p.seen != nil && p.read != nil && len(names) <= maxRead && !slices.ContainsFunc(names, manifest.NeedsTransaction) {
		target, err = p.read(ctx, m.To, names)
	} else {
		target, fixed, err = p.list(ctx, m.To)
	}
	if err != nil {
		return nil, fmt.Errorf("read the new cluster: %w", err)
	}
	existing := make(map[string]*manifest.Document, len(target))
	secrets := map[string]string{} // accessors of tokens
	for i := range target {
		d := &target[i]
		existing[identity(d.Kind, d.Name)] = d
		secrets[secretOf(d)] = d.Name
	}
	for _, o := range fixed {
		if id := identity(o.Kind, o.Name); wanted[id] != nil {
			m.leave(Leave, o.Kind, o.Name, reasonOther+", which cannot be replaced: "+o.Reason)
			delete(wanted, id)
			left[id] = true
		}
	}

	var want, have []manifest.Document
	var tokens []manifest.Change
	add := func(w, h *manifest.Document) {
		if cmp.Or(w, h).Kind == KindToken {
			tokens = append(tokens, manifest.Change{Want: w, Have: h})
			return
		}
		if w != nil {
			want = append(want, *w)
		}
		if h != nil {
			have = append(have, *h)
		}
	}
	overwrite := m.Overwrite && p.seen == nil
	decided := func(id string, w, h *manifest.Document) (d decision, from, to uint64, last copied) {
		if h != nil {
			to = hash(h.Spec)
		}
		if w != nil {
			from = hash(w.Spec)
		}
		last, known := m.journal.copies[hash(id)]
		if h != nil && unused(h) {
			last, known = copied{before: to}, true
		}
		return decide(from, to, last, known), from, to, last
	}
	others := map[string]bool{} // policies and roles that the new cluster has with other rights
	for _, kind := range []string{manifest.KindPolicy, manifest.KindRole} {
		for id, w := range wanted {
			if w.Kind != kind || overwrite {
				continue
			}
			if d, _, _, _ := decided(id, w, existing[id]); d.reason == reasonOther || d.change && referenceTo(w, others) != "" {
				others[id] = true
			}
		}
	}
	check := func(id string, w, h *manifest.Document) {
		title := cmp.Or(w, h)
		d, from, to, last := decided(id, w, h)
		if other := referenceTo(title, others); d.change && w != nil && other != "" {
			d = decision{reason: fmt.Sprintf(reasonRights, other)}
		}
		if other := secrets[secretOf(title)]; h == nil && title.Kind == KindToken && other != "" {
			d = decision{reason: fmt.Sprintf(reasonSecret, other)}
		}
		if d.change && w == nil && !kinds[h.Kind] {
			d = decision{reason: reasonAll}
		}
		switch {
		case d.change, overwrite && w != nil && from != to && (h != nil || d.reason == reasonBoth):
			add(w, h)
			c.made[hash(id)] = copied{to, from}
		case d.reason != "":
			m.leave(Leave, title.Kind, title.Name, d.reason)
			c.again(id, w != nil)
		case from == to && last != copied{from, from}: // a copy by other means, or an interrupted one
			c.made[hash(id)] = copied{to, from}
		}
	}
	for id, w := range wanted {
		if h := existing[id]; h != nil || p.seen[id] != c.seen[id] {
			check(id, w, h)
		}
	}
	for id, h := range existing {
		if wanted[id] == nil && !left[id] && !m.additive {
			check(id, nil, h)
		}
	}
	c.changes = append(manifest.Plan(want, have), tokens...)
	return c, nil
}

// pass compares and copies a part.
func (m *Migration) pass(ctx context.Context, p *part) error {
	m.passing.Lock()
	defer m.passing.Unlock()
	c, err := m.compare(ctx, p)
	if err != nil {
		return err
	}
	if len(c.made) > 0 {
		if err := m.journal.record(ctx, c.made); err != nil {
			return err
		}
	}
	made, err := m.apply(ctx, c)
	if err != nil {
		return fmt.Errorf("write to the new cluster: %w", err)
	}
	if len(made) > 0 {
		if err := m.journal.record(ctx, made); err != nil {
			return err
		}
	}
	p.seen = c.seen
	return nil
}

// apply makes the changes of a comparison, and returns the journal's records of those that succeeded. The next pass tries the
// others again.
func (m *Migration) apply(ctx context.Context, c *comparison) (made map[uint64]copied, err error) {
	made = map[uint64]copied{}
	done := func(change manifest.Change, err error) {
		d := change.Document()
		id := identity(d.Kind, d.Name)
		if err == nil {
			delete(m.reported, id)
			after := c.made[hash(id)].after
			made[hash(id)] = copied{after, after}
			m.report(Event{Action: change.Verb(), Kind: d.Kind, Name: d.Name})
			return
		}
		c.again(id, change.Want != nil)
		m.leave(Fail, d.Kind, d.Name, err.Error())
	}
	var objects, keys, tokens []manifest.Change
	for _, change := range c.changes {
		switch change.Document().Kind {
		case manifest.KindKey:
			keys = append(keys, change)
		case KindToken:
			tokens = append(tokens, change)
		default:
			objects = append(objects, change)
		}
	}
	if keys, err = writeKeys(ctx, m.To, keys, done); err != nil {
		return nil, err
	}
	if err := manifest.Apply(ctx, m.To, append(objects, keys...), done); err != nil {
		return nil, err
	}
	errs := make([]error, len(tokens))
	group, asked := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for i, change := range tokens {
		group.Go(func() error {
			if errs[i] = changeToken(asked, m.To, change); status(errs[i]) == 0 {
				return errs[i] // nil, or no response
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	for i, change := range tokens {
		done(change, errs[i])
	}
	return made, nil
}

// Overwrites reports whether a change that Plan has returned replaces an object that the migration has not created.
func (m *Migration) Overwrites(c manifest.Change) bool {
	if c.Want == nil || c.Have == nil || unused(c.Have) {
		return false
	}
	last, known := m.journal.copies[hash(identity(c.Have.Kind, c.Have.Name))]
	now := hash(c.Have.Spec)
	return !known || now != last.before && now != last.after
}
