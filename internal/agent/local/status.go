package local

import (
	"math/rand/v2"
	"strings"
	"time"
	"unicode"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Update implements checks.Notifier: it sets the status of a check. It locks mu.
func (r *registry) Update(id, status, output string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.setCheckStatus(id, status, output) {
		r.recomputeAliasStatuses()
	}
}

// setCheckStatus sets the status and output of a check, and reports whether they must be synced to the catalog
// immediately.
func (r *registry) setCheckStatus(id, status, output string) bool {
	c := r.checks[id]
	if c == nil {
		return false
	}
	old := c.row
	if old.Status != status || !c.reported && status != api.Passing {
		r.logStatus(c, status, output)
	}
	c.reported = true
	if old.Status == status && old.Output == output {
		return false
	}
	row := *old
	row.Status, row.Output = status, output
	c.row = &row
	now := time.Now()
	c.updateCriticalSince(now)
	if row.Status == old.Status && r.cfg.CheckUpdateInterval > 0 {
		if !r.canSyncOutputNow(c, old.Output, now) {
			r.scheduleOutputSync(id, c)
			return false
		}
		c.outputBudgetUsedUntil = maxTime(c.outputBudgetUsedUntil, now).Add(r.cfg.CheckUpdateInterval)
	}
	c.cancelDeferredOutputSync()
	r.sync.Change(checkKey(id))
	return true
}

// logStatus logs a new status, and the first result of a check unless it is passing: until then, a
// check has the status of its definition.
func (r *registry) logStatus(c *checkState, status, output string) {
	args := []any{logging.KeyCheck, c.row.CheckID, logging.KeyService, c.row.ServiceID}
	if status != api.Passing {
		args = append(args, logging.KeyReason, health.ShortReason(output))
	}
	r.cfg.Logger.Info("check is now "+status, args...)
}

// updateCriticalSince records the time at which a check became critical.
func (c *checkState) updateCriticalSince(now time.Time) {
	switch {
	case c.row.Status != api.Critical:
		c.criticalSince = time.Time{}
	case c.criticalSince.IsZero():
		c.criticalSince = now
	}
}

func (c *checkState) cancelDeferredOutputSync() {
	if c.deferTimer != nil {
		c.deferTimer.Stop()
		c.deferTimer = nil
	}
}

// Limits for new outputs of a check whose status stays the same. Each costs a Raft write, and some outputs contain a
// time or a counter and are new in every run.
const (
	// outputBurst is how many outputs a check can sync without delay. Each CheckUpdateInterval allows one more. A lower
	// limit delays the newest failure reason; a higher one costs more writes while thousands of checks fail.
	outputBurst = 10
	// numbersBurst is the part of outputBurst for outputs in which only numbers are new. The rest is
	// kept for a new reason.
	numbersBurst = 2
)

// canSyncOutputNow reports whether a new output can be synced immediately. Within the limits, that applies to a check's
// first output and to the outputs of a check that is not passing, which give the reason for a failure.
func (r *registry) canSyncOutputNow(c *checkState, oldOutput string, now time.Time) bool {
	burst := outputBurst
	switch {
	case oldOutput == "":
	case c.row.Status == api.Passing:
		return false
	case onlyNumbersDiffer(oldOutput, c.row.Output):
		burst = numbersBurst
	}
	return c.outputBudgetUsedUntil.Sub(now) <= time.Duration(burst-1)*r.cfg.CheckUpdateInterval
}

// onlyNumbersDiffer reports whether two outputs are the same except for words that contain a digit,
// such as times, ports and identifiers.
func onlyNumbersDiffer(a, b string) bool {
	for a != "" && b != "" {
		wordA, wordB := firstWord(a), firstWord(b)
		if wordA != wordB && !(strings.ContainsAny(wordA, digits) && strings.ContainsAny(wordB, digits)) {
			return false
		}
		a, b = a[len(wordA):], b[len(wordB):]
	}
	return a == b
}

const digits = "0123456789"

// firstWord returns the letters and digits at the beginning of text, or its first byte if that is
// neither.
func firstWord(text string) string {
	end := strings.IndexFunc(text, func(c rune) bool { return !unicode.IsLetter(c) && !unicode.IsDigit(c) })
	switch end {
	case -1:
		return text
	case 0:
		return text[:1]
	}
	return text[:end]
}

func maxTime(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// scheduleOutputSync syncs a new output later.
func (r *registry) scheduleOutputSync(id string, c *checkState) {
	if c.deferTimer != nil || r.sync.State(checkKey(id)).Pending() {
		return // that sync will include the newest output
	}
	wait := r.cfg.CheckUpdateInterval/2 + rand.N(r.cfg.CheckUpdateInterval)
	c.deferTimer = time.AfterFunc(wait, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.checks[id] == c && c.deferTimer != nil {
			c.deferTimer = nil
			c.outputBudgetUsedUntil = maxTime(c.outputBudgetUsedUntil, time.Now().Add(numbersBurst*r.cfg.CheckUpdateInterval))
			r.sync.Change(checkKey(id))
			r.recomputeAliasStatuses()
		}
	})
}

// cancelDeferredOutputSyncs cancels the deferred syncs. It locks mu.
func (r *registry) cancelDeferredOutputSyncs() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.checks {
		c.cancelDeferredOutputSync()
	}
}

// servicesToReap returns the services that were critical for too long, each with the critical check. It
// locks mu.
func (r *registry) servicesToReap(now time.Time) map[string]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := map[string]string{}
	for id, c := range r.checks {
		if c.def == nil || c.def.DeregisterCriticalServiceAfter <= 0 || c.row.ServiceID == "" || c.criticalSince.IsZero() {
			continue
		}
		if now.Sub(c.criticalSince) >= max(time.Duration(c.def.DeregisterCriticalServiceAfter), minCriticalBeforeReap) {
			list[c.row.ServiceID] = id
		}
	}
	return list
}
