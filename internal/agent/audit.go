package agent

import (
	"cmp"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strconv"

	"github.com/ctl-sh/ctl/internal/agent/audit"
	"github.com/ctl-sh/ctl/internal/agent/metrics"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// openAuditLog opens the audit log. It returns nil if auditing is disabled.
func (a *aclState) openAuditLog(rt *config.Runtime, lost *metrics.Counter, log *slog.Logger) (*httpapi.Audit, error) {
	if !rt.Audit.Enabled {
		return nil, nil
	}
	sink := rt.Audit.Sink
	mode, err := strconv.ParseUint(sink.Mode, 8, 32)
	if err != nil {
		return nil, err // cannot fail: the configuration has been validated
	}
	a.audit, err = audit.Open(audit.Config{
		Path: cmp.Or(sink.Path, filepath.Join(rt.DataDir, "audit", "audit.json")), Mode: fs.FileMode(mode),
		RotateBytes: sink.RotateBytes, RotateDuration: sink.RotateDuration, RotateMaxFiles: sink.RotateMaxFiles,
		Node: rt.NodeName, Authz: a.Strict(), Logger: log.With(logging.KeyComponent, "agent.audit"),
		Lost: func(lines int) { lost.Add(float64(lines)) },
	})
	if err != nil {
		return nil, err
	}
	return &httpapi.Audit{Reads: rt.Audit.Reads, Begin: a.audit.Begin}, nil
}
