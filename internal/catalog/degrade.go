package catalog

import (
	"slices"

	"github.com/ctl-sh/ctl/internal/store"
)

// Degraded returns a copy of the stored check with the Status, Output and Since of report. It returns nil if report
// changes nothing: if the node has no check with its CheckID, ServiceID and ServiceName, or if its status is not worse
// than the stored one. The other fields of report are ignored.
func Degraded(tx *store.Txn, report *Check) (*Check, error) {
	old, err := CheckOn(tx, report.Node, report.CheckID)
	if old == nil || old.ServiceID != report.ServiceID || old.ServiceName != report.ServiceName {
		return nil, err
	}
	severity := []string{Passing, Warning, Critical}
	if slices.Index(severity, report.Status) <= max(0, slices.Index(severity, old.Status)) {
		return nil, nil
	}
	c := *old
	c.Status, c.Output, c.Since = report.Status, report.Output, report.Since
	return &c, nil
}

// applyDegradeCheck stores the result of [Degraded], if there is one. It has no result.
func applyDegradeCheck(tx *store.WriteTxn, report *Check) (any, error) {
	c, err := Degraded(tx.Txn, report)
	if c == nil {
		return nil, err
	}
	return nil, putCheck(tx, c)
}
