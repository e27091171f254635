package doctor

import (
	"fmt"
	"time"
)

// Limits for clocks. The date of a response is truncated to seconds, so smaller differences cannot
// be measured.
const (
	skewWarning = 2 * time.Second
	skewProven  = time.Second
)

func checkClocks(c *cluster) []finding {
	var off []*view
	known := 0
	for _, v := range c.ok() {
		if !v.skew.known {
			continue
		}
		known++
		if size := v.skew.ahead.Abs(); size >= skewWarning && size-v.skew.margin >= skewProven {
			off = append(off, v)
		}
	}
	evidence := func(v *view) string {
		word := "ahead of"
		if v.skew.ahead < 0 {
			word = "behind"
		}
		return fmt.Sprintf("the clock of %s is %v %s this machine's (±%v)", v.where(),
			v.skew.ahead.Abs().Round(100*time.Millisecond), word, v.skew.margin.Round(100*time.Millisecond))
	}
	const fix = "Run a time service (chrony, systemd-timesyncd) there and let it correct the clock; certificates, TTLs and logs depend on it."
	agree := known > 1 && len(off) == known
	for _, v := range off {
		agree = agree && (v.skew.ahead-off[0].skew.ahead).Abs() < skewWarning
	}
	var list []finding
	for i, v := range off {
		f := finding{warning, "clock", v.node(), fmt.Sprintf("The clock of %s differs from this machine's.", v.node()), []string{evidence(v)}, fix}
		if agree {
			if i > 0 {
				list[0].Evidence = append(list[0].Evidence, evidence(v))
				continue
			}
			f.Subject, f.Summary = "this machine", "The clock of this machine differs from those of all agents queried, which agree."
		}
		list = append(list, f)
	}
	return list
}

const day = 24 * time.Hour

// Remaining validity at which a certificate is reported. Certificate files and roots must be
// replaced by an operator; the agent renews certificates of auto_encrypt itself, long before they
// expire.
const (
	expirySoon     = 30 * day
	expiryUrgent   = 2 * day
	expiryRenewing = 6 * time.Hour
)

func checkCertificates(c *cluster) []finding {
	var list []finding
	for _, v := range c.ok() {
		if v.expiry == nil {
			continue
		}
		left, soon, urgent := *v.expiry, expirySoon, expiryUrgent
		fix := "Replace the file before it expires, and reload: docs/how-to/rotate-certificates.md."
		if v.settings.autoEncrypt {
			soon, urgent = expiryRenewing, 0
			fix = "The agent renews it automatically, but has failed: check that it can reach the servers and that they have a leader; `ctl monitor` shows the errors."
		}
		if left < soon {
			list = append(list, expiring(left, urgent, v.node(), "The TLS certificate of "+v.node(), v.where()+" reports it as agent.tls.cert.expiry", fix))
		}
	}
	return append(list, checkAuthority(c)...)
}

func expiring(left, urgent time.Duration, subject, what, evidence, fix string) finding {
	f := finding{warning, "certificate", subject, fmt.Sprintf("%s ends in %s.", what, roughly(left)), []string{evidence}, fix}
	if left < urgent || left <= 0 {
		f.Severity = critical
	}
	if left <= 0 {
		f.Summary = fmt.Sprintf("%s ended %s ago.", what, roughly(-left))
	}
	return f
}

func roughly(d time.Duration) string {
	if d >= 2*day {
		return fmt.Sprintf("%d days", d/day)
	}
	return fmt.Sprintf("%d hours", d/time.Hour)
}

// Limits for the disk of a data directory.
const (
	leastFree      = 1 << 30
	leastFreeShare = 0.05
	slowFsync      = 0.1
)

func checkDisks(c *cluster) []finding {
	var list []finding
	for _, v := range c.ok() {
		if v.diagnosis == nil || v.diagnosis.DataDir == nil {
			continue // it has no data directory or does not report it
		}
		found := diskFindings(v.node(), v.where(), v.self.Config.Server, v.diagnosis.DataDir)
		if v.stuck() {
			found[0].Evidence = append(found[0].Evidence, c.stuckEvidence(v)...)
		}
		list = append(list, found...)
	}
	return list
}

// stuck reports whether the agent is a server that cannot write to its disk. That it then knows no
// leader, or lags behind, is not reported separately.
func (v *view) stuck() bool {
	return v.self.Config.Server && v.diagnosis != nil && v.diagnosis.DataDir != nil && v.diagnosis.DataDir.Error != ""
}

// stuckEvidence returns the consequences for a server that cannot write to its disk.
func (c *cluster) stuckEvidence(v *view) []string {
	var list []string
	if v.leader == "" {
		list = append(list, v.where()+" knows no leader")
	}
	if c.autopilot != nil {
		for _, s := range c.autopilot.Servers {
			if s.Name == v.node() && !s.Healthy {
				list = append(list, "autopilot calls it unhealthy; status "+string(s.Status))
			}
		}
	}
	return list
}

// diskFindings checks the disk of a node's data directory, as reported by who.
func diskFindings(node, who string, server bool, d *dataDir) []finding {
	var list []finding
	room := fmt.Sprintf("%s has %s of %s free at %s", who, size(d.FreeBytes), size(d.TotalBytes), d.Path)
	loss := ""
	if server {
		loss = " A server that cannot write its log acknowledges no writes, and cannot be leader."
	}
	switch {
	case d.Error != "":
		f := finding{
			critical, "disk", node, fmt.Sprintf("The data directory of %s is not writable.", node),
			[]string{who + ": " + d.Error},
			"Give the agent's user write permission; check that the disk is not mounted read-only or damaged.",
		}
		if d.TotalBytes > 0 {
			f.Evidence = append(f.Evidence, room)
		}
		if d.TotalBytes > 0 && d.FreeBytes < 1<<20 {
			f.Summary = fmt.Sprintf("The disk of %s is full: its data directory is not writable.", node)
			f.Fix = "Free space there, or move data_dir to a larger disk." + loss
		}
		list = append(list, f)
	case d.TotalBytes > 0 && (d.FreeBytes < leastFree || float64(d.FreeBytes) < leastFreeShare*float64(d.TotalBytes)):
		list = append(list, finding{
			critical, "disk", node, fmt.Sprintf("The disk of %s is nearly full.", node), []string{room},
			"Free space there, or move data_dir to a larger disk, before it is full." + loss,
		})
	}
	if d.FsyncSeconds != nil && *d.FsyncSeconds > slowFsync {
		list = append(list, finding{
			warning, "disk", node, fmt.Sprintf("The disk of %s is slow.", node),
			[]string{fmt.Sprintf("%s took %.0f ms to write and sync 4 KiB at %s", who, 1000**d.FsyncSeconds, d.Path)},
			"Every write to the cluster waits for the servers' disks. Put data_dir on its own SSD, and check which other programs write to this disk.",
		})
	}
	return list
}

func size(n uint64) string {
	if n < 100<<20 {
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	}
	return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
}
