package doctor

import (
	"fmt"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cli"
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
		return fmt.Sprintf("the clock on %s is %v %s the local clock (±%v)", v.nameAndAddress(),
			v.skew.ahead.Abs().Round(100*time.Millisecond), word, v.skew.margin.Round(100*time.Millisecond))
	}
	const fix = "Synchronize the clock with an NTP service such as chrony or systemd-timesyncd. Certificates, TTLs and log " +
		"timestamps depend on accurate time."
	agree := known > 1 && len(skewed) == known
	for _, v := range skewed {
		agree = agree && (v.skew.ahead-skewed[0].skew.ahead).Abs() < skewWarning
	}
	var list []finding
	for i, v := range skewed {
		f := finding{warning, "clock", v.nodeName(), fmt.Sprintf("The clock on %s differs from the local clock.", v.nodeName()), []string{evidence(v)}, fix}
		if agree {
			if i > 0 {
				list[0].Evidence = append(list[0].Evidence, evidence(v))
				continue
			}
			f.Subject, f.Summary = "this host", "The local clock appears to be wrong: all queried agents agree on a different time."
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
		fix := "Replace the certificate file before it expires, then reload the agent. See docs/how-to/rotate-certificates.md."
		if v.settings.autoEncrypt {
			soon, urgent = expiryRenewing, 0
			fix = "Automatic renewal has failed. Check that the agent can reach the servers and that the cluster has a " +
				"leader. Run `ctl monitor` to see the errors."
		}
		if left < soon {
			list = append(list, certExpiryFinding(left, urgent, v.nodeName(), "The TLS certificate on "+v.nodeName(), v.nameAndAddress()+" reports the expiry time in the agent.tls.cert.expiry metric", fix))
		}
	}
	return append(list, checkConnectCA(c)...)
}

func certExpiryFinding(remaining, criticalBelow time.Duration, subject, what, evidence, fix string) finding {
	f := finding{warning, "certificate", subject, fmt.Sprintf("%s expires in %s.", what, formatDaysOrHours(remaining)), []string{evidence}, fix}
	if remaining < criticalBelow || remaining <= 0 {
		f.Severity = critical
	}
	if remaining <= 0 {
		f.Summary = fmt.Sprintf("%s expired %s ago.", what, formatDaysOrHours(-remaining))
	}
	return f
}

func formatDaysOrHours(d time.Duration) string {
	if d >= 2*day {
		return fmt.Sprintf("%d days", d/day)
	}
	return cli.Pluralize(int(d/time.Hour), "hour", "hours")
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
		list = append(list, v.nameAndAddress()+" has no known leader")
	}
	if c.autopilot != nil {
		for _, s := range c.autopilot.Servers {
			if s.Name == v.nodeName() && !s.Healthy {
				list = append(list, "autopilot reports the server as unhealthy, with status "+string(s.Status))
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
		loss = " A server that cannot write its Raft log cannot acknowledge writes or act as leader."
	}
	switch {
	case d.Error != "":
		f := finding{
			critical, "disk", node, fmt.Sprintf("The data directory on %s is not writable.", node),
			[]string{reporter + ": " + d.Error},
			"Grant the agent's user write permission on the directory. Check that the disk is not failing or mounted read-only.",
		}
		if d.TotalBytes > 0 {
			f.Evidence = append(f.Evidence, freeSpace)
		}
		if d.TotalBytes > 0 && d.FreeBytes < 1<<20 {
			f.Summary = fmt.Sprintf("The disk on %s is full, so the data directory is not writable.", node)
			f.Fix = "Free up disk space, or move data_dir to a larger disk." + loss
		}
		list = append(list, f)
	case d.TotalBytes > 0 && (d.FreeBytes < minFreeBytes || float64(d.FreeBytes) < minFreeFraction*float64(d.TotalBytes)):
		list = append(list, finding{
			critical, "disk", node, fmt.Sprintf("The disk on %s is nearly full.", node), []string{freeSpace},
			"Free up disk space before it runs out, or move data_dir to a larger disk." + loss,
		})
	}
	if d.FsyncSeconds != nil && *d.FsyncSeconds > slowFsyncSeconds {
		list = append(list, finding{
			warning, "disk", node, fmt.Sprintf("The disk on %s is slow.", node),
			[]string{fmt.Sprintf("%s took %.0f ms to write and fsync 4 KiB in %s", reporter, 1000**d.FsyncSeconds, d.Path)},
			"A slow disk on a server delays every write to the cluster. Put data_dir on a dedicated SSD, and check for other " +
				"processes that write to this disk.",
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
