package catalog

import (
	"slices"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// DegradedCheck returns a copy of the stored check with the Status, Output and Since of report. It returns nil if
// report changes nothing: if the node has no check with its CheckID, ServiceID and ServiceName, or if its status is not
// worse than the stored one. The other fields of report are ignored. The check for a service's maintenance mode is the
// only one that need not exist.
func DegradedCheck(tx *store.Txn, report *Check) (*Check, error) {
	old, err := CheckByID(tx, report.Node, report.CheckID)
	if old == nil && err == nil && report.CheckID == api.ServiceMaintenanceCheckPrefix+report.ServiceID {
		old, err = newPassingMaintenanceCheck(tx, report)
	}
	if old == nil || old.ServiceID != report.ServiceID || old.ServiceName != report.ServiceName {
		return nil, err
	}
	severity := []string{api.Passing, api.Warning, api.Critical}
	if slices.Index(severity, report.Status) <= max(0, slices.Index(severity, old.Status)) {
		return nil, nil
	}
	c := *old
	c.Status, c.Output, c.Since = report.Status, report.Output, report.Since
	return &c, nil
}

// newPassingMaintenanceCheck returns a passing maintenance check for the service of report, or nil if there is no such
// service.
func newPassingMaintenanceCheck(tx *store.Txn, report *Check) (*Check, error) {
	s, err := ServiceByID(tx, report.Node, report.ServiceID)
	if s == nil {
		return nil, err
	}
	return &Check{
		Node:        s.Node,
		CheckID:     report.CheckID,
		Name:        "Service Maintenance Mode",
		Status:      api.Passing,
		ServiceID:   s.ID,
		ServiceName: s.Service,
		Type:        api.CheckTypeMaintenance,
	}, nil
}

// applyDegradeCheck stores the result of [DegradedCheck], if there is one. It has no result.
func applyDegradeCheck(tx *store.WriteTxn, report *Check) (any, error) {
	c, err := DegradedCheck(tx.Txn, report)
	if c == nil {
		return nil, err
	}
	return nil, putCheck(tx, c)
}

// SetCheckStatus changes the status and output of the stored check c at the time now, in Unix seconds or 0. It does
// nothing if the check's node or service is being deregistered.
func SetCheckStatus(tx *store.WriteTxn, c *Check, status, output string, now int64) error {
	if n, err := NodeByName(tx.Txn, c.Node); n == nil {
		return err
	}
	if c.ServiceID != "" {
		if s, err := ServiceByID(tx.Txn, c.Node, c.ServiceID); s == nil {
			return err
		}
	}
	changed := *c
	changed.Status, changed.Output, changed.Since = status, output, now
	return putCheck(tx, &changed)
}
