package audit_test

import (
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

// TestFullDisk writes to a device that is always full.
func TestFullDisk(t *testing.T) {
	var lost atomic.Int64
	l := openLog(t, "/dev/full", authz.Open{}, &lost)
	for range 100 {
		l.Begin(t.Context(), "")(&httpapi.AuditEvent{Method: http.MethodPut, Status: http.StatusOK})
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if got := lost.Load(); got != 100 {
		t.Errorf("%d lines counted as lost, want 100", got)
	}
}
