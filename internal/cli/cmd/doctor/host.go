package doctor

import (
	"fmt"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
)

// Clock skew limits. The Date header is truncated to seconds, so smaller differences cannot be measured.
const (
	skewWarning   = 2 * time.Second
	minProvenSkew = time.Second
)

func checkClockSkew(c *clusterState) []finding {
	var skewed []*agentView
	known := 0
	for _, v := range c.reachableViews() {
		if !v.skew.known {
			continue
		}
		known++
		if size := v.skew.ahead.Abs(); size >= skewWarning && size-v.skew.margin >= minProvenSkew {
			skewed = append(skewed, v)
		}
	}
	evidence := func(v *agentView) string {
		word := "ahead of"
		if v.skew.ahead < 0 {
			word = "behind"
		}
		return fmt.Sprintf("the clock of %s is %v %s this machine's (±%v)", v.nameAndAddress(),
			v.skew.ahead.Abs().Round(100*time.Millisecond), word, v.skew.margin.Round(100*time.Millisecond))
	}
	const fix = "Run a time service (chrony, systemd-timesyncd) there and let it correct the clock; certificates, TTLs and logs depend on it."
	agree := known > 1 && len(skewed) == known
	for _, v := range skewed {
		agree = agree && (v.skew.ahead-skewed[0].skew.ahead).Abs() < skewWarning
	}
	var list []finding
	for i, v := range skewed {
		f := finding{warning, "clock", v.nodeName(), fmt.Sprintf("The clock of %s differs from this machine's.", v.nodeName()), []string{evidence(v)}, fix}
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

func checkCertificateExpiry(c *clusterState) []finding {
	var list []finding
	for _, v := range c.reachableViews() {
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
			list = append(list, certExpiryFinding(left, urgent, v.nodeName(), "The TLS certificate of "+v.nodeName(), v.nameAndAddress()+" reports it as agent.tls.cert.expiry", fix))
		}
	}
	return append(list, checkConnectCA(c)...)
}

func certExpiryFinding(remaining, criticalBelow time.Duration, subject, what, evidence, fix string) finding {
	f := finding{warning, "certificate", subject, fmt.Sprintf("%s ends in %s.", what, formatDaysOrHours(remaining)), []string{evidence}, fix}
	if remaining < criticalBelow || remaining <= 0 {
		f.Severity = critical
	}
	if remaining <= 0 {
		f.Summary = fmt.Sprintf("%s ended %s ago.", what, formatDaysOrHours(-remaining))
	}
	return f
}

func formatDaysOrHours(d time.Duration) string {
	if d >= 2*day {
		return fmt.Sprintf("%d days", d/day)
	}
	return fmt.Sprintf("%d hours", d/time.Hour)
}

// Thresholds for the data directory's disk.
const (
	minFreeBytes     = 1 << 30
	minFreeFraction  = 0.05
	slowFsyncSeconds = 0.1
)

func checkDisks(c *clusterState) []finding {
	var list []finding
	for _, v := range c.reachableViews() {
		if v.diagnosis == nil || v.diagnosis.DataDir == nil {
			continue // it has no data directory or does not report it
		}
		found := diskFindings(v.nodeName(), v.nameAndAddress(), v.self.Config.Server, v.diagnosis.DataDir)
		if v.isServerWithDiskError() {
			found[0].Evidence = append(found[0].Evidence, c.diskErrorEvidence(v)...)
		}
		list = append(list, found...)
	}
	return list
}

// isServerWithDiskError reports whether the agent is a server that cannot write to its disk. The resulting lag or lack
// of a leader is not reported separately.
func (v *agentView) isServerWithDiskError() bool {
	return v.self.Config.Server && v.diagnosis != nil && v.diagnosis.DataDir != nil && v.diagnosis.DataDir.Error != ""
}

// diskErrorEvidence returns the observed consequences of a server's disk error.
func (c *clusterState) diskErrorEvidence(v *agentView) []string {
	var list []string
	if v.leader == "" {
		list = append(list, v.nameAndAddress()+" knows no leader")
	}
	if c.autopilot != nil {
		for _, s := range c.autopilot.Servers {
			if s.Name == v.nodeName() && !s.Healthy {
				list = append(list, "autopilot calls it unhealthy; status "+string(s.Status))
			}
		}
	}
	return list
}

// diskFindings checks the disk of a node's data directory, as measured by reporter.
func diskFindings(node, reporter string, isServer bool, d *api.DataDirInfo) []finding {
	var list []finding
	freeSpace := fmt.Sprintf("%s has %s of %s free at %s", reporter, formatBytes(d.FreeBytes), formatBytes(d.TotalBytes), d.Path)
	loss := ""
	if isServer {
		loss = " A server that cannot write its log acknowledges no writes, and cannot be leader."
	}
	switch {
	case d.Error != "":
		f := finding{
			critical, "disk", node, fmt.Sprintf("The data directory of %s is not writable.", node),
			[]string{reporter + ": " + d.Error},
			"Give the agent's user write permission; check that the disk is not mounted read-only or damaged.",
		}
		if d.TotalBytes > 0 {
			f.Evidence = append(f.Evidence, freeSpace)
		}
		if d.TotalBytes > 0 && d.FreeBytes < 1<<20 {
			f.Summary = fmt.Sprintf("The disk of %s is full: its data directory is not writable.", node)
			f.Fix = "Free space there, or move data_dir to a larger disk." + loss
		}
		list = append(list, f)
	case d.TotalBytes > 0 && (d.FreeBytes < minFreeBytes || float64(d.FreeBytes) < minFreeFraction*float64(d.TotalBytes)):
		list = append(list, finding{
			critical, "disk", node, fmt.Sprintf("The disk of %s is nearly full.", node), []string{freeSpace},
			"Free space there, or move data_dir to a larger disk, before it is full." + loss,
		})
	}
	if d.FsyncSeconds != nil && *d.FsyncSeconds > slowFsyncSeconds {
		list = append(list, finding{
			warning, "disk", node, fmt.Sprintf("The disk of %s is slow.", node),
			[]string{fmt.Sprintf("%s took %.0f ms to write and sync 4 KiB at %s", reporter, 1000**d.FsyncSeconds, d.Path)},
			"Every write to the cluster waits for the servers' disks. Put data_dir on its own SSD, and check which other programs write to this disk.",
		})
	}
	return list
}

func formatBytes(n uint64) string {
	if n < 100<<20 {
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	}
	return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
}
