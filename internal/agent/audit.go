package agent

import (
	"cmp"
	"io/fs"
	"path/filepath"
	"strconv"

	"github.com/ctl-sh/ctl/internal/agent/audit"
	"github.com/ctl-sh/ctl/internal/config"
)

// openAuditLog opens the audit log. It does nothing if auditing is disabled.
func (a *Agent) openAuditLog(rt *config.Runtime) error {
	lost := a.metrics.Counter("audit.lost") // exported even without an audit log
	if !rt.Audit.Enabled {
		return nil
	}
	sink := rt.Audit.Sink
	mode, err := strconv.ParseUint(sink.Mode, 8, 32)
	if err != nil {
		return err // cannot fail: the configuration has been validated
	}
	a.auditLog, err = audit.Open(audit.Config{
		Path:           cmp.Or(sink.Path, filepath.Join(rt.DataDir, "audit", "audit.json")),
		Mode:           fs.FileMode(mode),
		RotateBytes:    sink.RotateBytes,
		RotateDuration: sink.RotateDuration,
		RotateMaxFiles: sink.RotateMaxFiles,
		Node:           rt.NodeName,
		Authz:          a.acls.Strict(),
		Logger:         a.componentLogger("agent.audit"),
		Lost:           func(lines int) { lost.Add(float64(lines)) },
	})
	return err
}
