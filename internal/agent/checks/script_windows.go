package checks

import (
	"context"
	"fmt"

	"golang.org/x/sys/windows/svc"
	"golang.org/x/sys/windows/svc/mgr"

	"github.com/ctl-sh/ctl/internal/api"
)

// queryOSService queries the service control manager.
func queryOSService(_ context.Context, name string) (string, string) {
	m, err := mgr.Connect()
	if err != nil {
		return api.Critical, err.Error()
	}
	defer m.Disconnect()
	s, err := m.OpenService(name)
	if err != nil {
		return api.Critical, err.Error()
	}
	defer s.Close()
	status, err := s.Query()
	if err != nil {
		return api.Critical, err.Error()
	}
	switch status.State {
	case svc.Running:
		return api.Passing, fmt.Sprintf("Service %s is running", name)
	case svc.StartPending, svc.ContinuePending, svc.PausePending, svc.Paused:
		return api.Warning, fmt.Sprintf("Service %s is in state %d", name, status.State)
	default:
		return api.Critical, fmt.Sprintf("Service %s is in state %d", name, status.State)
	}
}
