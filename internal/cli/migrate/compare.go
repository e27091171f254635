package migrate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli/manifest"
)

// comparison is the difference between the clusters.
type comparison struct {
	seen    map[string]uint64     // the next value of objectGroup.seen, if all changes succeed
	changes []manifest.Change     // in the order of dependencies
	records map[uint64]copyRecord // journal records of the changes
}

// markForRecompare makes the next pass compare the object again.
func (c *comparison) markForRecompare(id string, existsInSource bool) {
	if existsInSource {
		delete(c.seen, id)
	} else {
		c.seen[id] = 0
	}
}

// Reasons to leave an object unchanged in the new cluster.
const (
	reasonNameConflict  = "a different object with this name exists in the new cluster"
	reasonChangedInBoth = "it was changed in both clusters"
	reasonDeleted       = "it was changed in the new cluster but deleted in the old one"
	reasonSecret        = "token %s in the new cluster already has the same SecretID"
	reasonPermissions   = "it refers to %s, which grants different permissions in the new cluster"
	reasonKindEmpty     = "the old cluster has no objects of this kind left, so it was not deleted from the new cluster"
)

// maxSingleReads is the number of changed objects above which listing all is faster than reading them one by one.
const maxSingleReads = 500

// decision is the result of the comparison of an object.
type decision struct {
	change bool
	reason string // why it is skipped, or ""; not needed for an object changed only in the new cluster
}

// decideChange decides whether to copy an object. sourceHash and targetHash are the hashes of its specs in the old and
// new cluster, or 0 if it does not exist there.
func decideChange(sourceHash, targetHash uint64, lastCopy copyRecord, hasLastCopy bool) decision {
	switch {
	case sourceHash == targetHash:
		return decision{}
	case hasLastCopy && (targetHash == lastCopy.before || targetHash == lastCopy.after), !hasLastCopy && targetHash == 0:
		return decision{change: true} // no other client has changed the copy
	case !hasLastCopy && sourceHash == 0, hasLastCopy && sourceHash == lastCopy.after:
		return decision{} // only the new cluster has it, or has changed it
	case !hasLastCopy:
		return decision{reason: reasonNameConflict}
	case sourceHash == 0:
		return decision{reason: reasonDeleted}
	default:
		return decision{reason: reasonChangedInBoth}
	}
}

// diffObjectGroup returns the changes that a group needs. After the first pass, it reads only the objects that changed
// in the old cluster.
func (m *Migration) diffObjectGroup(ctx context.Context, p *objectGroup) (*comparison, error) {
	source, omitted, err := p.list(ctx, m.From)
	if err != nil {
		return nil, fmt.Errorf("read the old cluster: %w", err)
	}
	c := &comparison{seen: make(map[string]uint64, len(source)), records: map[uint64]copyRecord{}}
	wanted := make(map[string]*manifest.Document, len(source))
	kinds := map[string]bool{} // kinds that the old cluster has
	var names []string         // names of the changed objects
	skipped := map[string]bool{}
	for i := range source {
		d := &source[i]
		id := objectKey(d.Kind, d.Name)
		if err := d.CheckEnforced(); err != nil { // checked here so that a plan shows it too
			skipped[id] = true
			m.reportSkippedOnce(Fail, d.Kind, d.Name, err.Error())
			continue
		}
		wanted[id], c.seen[id], kinds[d.Kind] = d, nonzeroHash(d.Spec), true
		if p.seen[id] != c.seen[id] {
			names = append(names, d.Name)
		}
	}
	for _, o := range omitted {
		skipped[objectKey(o.Kind, o.Name)] = true
		m.reportSkippedOnce(Leave, o.Kind, o.Name, o.Reason)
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
	var irreplaceable []manifest.Omitted // objects of the new cluster that cannot be replaced
	if p.seen != nil && p.read != nil && len(names) <= maxSingleReads && !slices.ContainsFunc(names, manifest.NeedsTransaction) {
		target, err = p.read(ctx, m.To, names)
	} else {
		target, irreplaceable, err = p.list(ctx, m.To)
	}
	if err != nil {
		return nil, fmt.Errorf("read the new cluster: %w", err)
	}
	existing := make(map[string]*manifest.Document, len(target))
	secrets := map[string]string{} // token accessors by secret
	for i := range target {
		d := &target[i]
		existing[objectKey(d.Kind, d.Name)] = d
		secrets[tokenSecret(d)] = d.Name
	}
	for _, o := range irreplaceable {
		if id := objectKey(o.Kind, o.Name); wanted[id] != nil {
			m.reportSkippedOnce(Leave, o.Kind, o.Name, reasonNameConflict+" and cannot be replaced: "+o.Reason)
			delete(wanted, id)
			skipped[id] = true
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
	decideObject := func(id string, w, h *manifest.Document) (d decision, from, to uint64, last copyRecord) {
		if h != nil {
			to = nonzeroHash(h.Spec)
		}
		if w != nil {
			from = nonzeroHash(w.Spec)
		}
		last, known := m.journal.records[nonzeroHash(id)]
		if h != nil && isDefaultAnonymousToken(h) {
			last, known = copyRecord{before: to}, true
		}
		return decideChange(from, to, last, known), from, to, last
	}
	conflicting := map[string]bool{} // policies and roles with different permissions in the new cluster
	for _, kind := range []string{manifest.KindPolicy, manifest.KindRole} {
		for id, w := range wanted {
			if w.Kind != kind || overwrite {
				continue
			}
			if d, _, _, _ := decideObject(id, w, existing[id]); d.reason == reasonNameConflict || d.change && findACLReference(w, conflicting) != "" {
				conflicting[id] = true
			}
		}
	}
	check := func(id string, w, h *manifest.Document) {
		title := cmp.Or(w, h)
		d, from, to, last := decideObject(id, w, h)
		if other := findACLReference(title, conflicting); d.change && w != nil && other != "" {
			d = decision{reason: fmt.Sprintf(reasonPermissions, other)}
		}
		if other := secrets[tokenSecret(title)]; h == nil && title.Kind == KindToken && other != "" {
			d = decision{reason: fmt.Sprintf(reasonSecret, other)}
		}
		if d.change && w == nil && !kinds[h.Kind] {
			d = decision{reason: reasonKindEmpty}
		}
		switch {
		case d.change, overwrite && w != nil && from != to && (h != nil || d.reason == reasonChangedInBoth):
			add(w, h)
			c.records[nonzeroHash(id)] = copyRecord{to, from}
		case d.reason != "":
			m.reportSkippedOnce(Leave, title.Kind, title.Name, d.reason)
			c.markForRecompare(id, w != nil)
		case from == to && last != copyRecord{from, from}: // a copy by other means, or an interrupted one
			c.records[nonzeroHash(id)] = copyRecord{to, from}
		}
	}
	for id, w := range wanted {
		if h := existing[id]; h != nil || p.seen[id] != c.seen[id] {
			check(id, w, h)
		}
	}
	for id, h := range existing {
		if wanted[id] == nil && !skipped[id] && !m.additive {
			check(id, nil, h)
		}
	}
	c.changes = append(manifest.Plan(want, have), tokens...)
	return c, nil
}

// syncObjectGroup runs one pass that compares and copies a group.
func (m *Migration) syncObjectGroup(ctx context.Context, p *objectGroup) error {
	m.syncMu.Lock()
	defer m.syncMu.Unlock()
	c, err := m.diffObjectGroup(ctx, p)
	if err != nil {
		return err
	}
	if len(c.records) > 0 {
		if err := m.journal.writeRecords(ctx, c.records); err != nil {
			return err
		}
	}
	records, err := m.applyChanges(ctx, c)
	if err != nil {
		return fmt.Errorf("write to the new cluster: %w", err)
	}
	if len(records) > 0 {
		if err := m.journal.writeRecords(ctx, records); err != nil {
			return err
		}
	}
	p.seen = c.seen
	return nil
}

// applyChanges applies the changes of a comparison and returns the journal records of those that succeeded. The next
// pass retries the others.
func (m *Migration) applyChanges(ctx context.Context, c *comparison) (records map[uint64]copyRecord, err error) {
	records = map[uint64]copyRecord{}
	done := func(change manifest.Change, err error) {
		d := change.Document()
		id := objectKey(d.Kind, d.Name)
		if err == nil {
			delete(m.reported, id)
			after := c.records[nonzeroHash(id)].after
			records[nonzeroHash(id)] = copyRecord{after, after}
			m.reportEvent(Event{Action: change.Verb(), Kind: d.Kind, Name: d.Name})
			return
		}
		c.markForRecompare(id, change.Want != nil)
		m.reportSkippedOnce(Fail, d.Kind, d.Name, err.Error())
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
	if keys, err = applyKeyChangesBatched(ctx, m.To, keys, done); err != nil {
		return nil, err
	}
	if err := manifest.Apply(ctx, m.To, append(objects, keys...), done); err != nil {
		return nil, err
	}
	errs := make([]error, len(tokens))
	group, reqCtx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrency)
	for i, change := range tokens {
		group.Go(func() error {
			if errs[i] = applyTokenChange(reqCtx, m.To, change); client.StatusCode(errs[i]) == 0 {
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
	return records, nil
}

// Overwrites reports whether a change that Plan has returned replaces an object that the migration has not created.
func (m *Migration) Overwrites(c manifest.Change) bool {
	if c.Want == nil || c.Have == nil || isDefaultAnonymousToken(c.Have) {
		return false
	}
	last, known := m.journal.records[nonzeroHash(objectKey(c.Have.Kind, c.Have.Name))]
	now := nonzeroHash(c.Have.Spec)
	return !known || now != last.before && now != last.after
}
