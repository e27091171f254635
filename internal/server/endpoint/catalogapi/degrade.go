package catalogapi

import (
	"context"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// degradeBody reports a failing check. ServiceID and ServiceName are empty for a node check.
type degradeBody struct {
	Node        string
	CheckID     string
	ServiceID   string
	ServiceName string
	// Status is warning or critical.
	Status string
	Output string
}

// handleWorsenCheckStatus makes the status of an existing check worse. It requires node:write, which already allows
// deregistering the check's service. The response does not reveal whether the check exists, because the token may be
// unable to read it.
func (a *catalogAPI) handleWorsenCheckStatus(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var body degradeBody
	if err := decodeWriteBody(r, &body); err != nil {
		return nil, err
	}
	c, err := a.newCaller(ctx, r)
	switch {
	case err != nil:
		return nil, err
	case body.Node == "" || body.CheckID == "":
		return nil, failure.New(failure.BadRequest, "Node and CheckID are required")
	case body.Status != api.Warning && body.Status != api.Critical:
		return nil, failure.New(failure.BadRequest, `Status must be "warning" or "critical"`)
	case !c.auth.Allow(authz.Node, body.Node, authz.Write):
		return nil, authz.DeniedError(c.auth, authz.Node, body.Node, authz.Write)
	case isReservedService(body.ServiceID):
		return nil, errReserved
	}
	if err := a.checkNodeOwnership(ctx, c, body.Node); err != nil {
		return nil, err
	}
	return trueOrErrorResponse(a.worsenCheckStatus(ctx, &catalog.Check{
		Node:        body.Node,
		CheckID:     body.CheckID,
		ServiceID:   body.ServiceID,
		ServiceName: body.ServiceName,
		Status:      body.Status,
		Output:      body.Output,
		Since:       time.Now().Unix(),
	}))
}

// worsenCheckStatus proposes an authorized report unless it is a no-op, since agents resend it with every full sync.
func (a *catalogAPI) worsenCheckStatus(ctx context.Context, report *catalog.Check) error {
	tx, _ := a.DB.Read()
	degraded, err := catalog.DegradedCheck(tx, report)
	if degraded == nil {
		return err
	}
	_, err = a.Applier.Apply(ctx, catalog.TypeDegradeCheck, report)
	if failure.Is(err, failure.Unsupported) { // older servers cannot repeat the comparison in Apply
		_, err = a.Applier.Apply(ctx, catalog.TypeRegister, &catalog.Registration{
			Node:           catalog.Node{Node: report.Node},
			SkipNodeUpdate: true,
			Checks:         []*catalog.Check{degraded},
			At:             report.Since,
		})
	}
	return err
}
