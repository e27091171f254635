package clusterhealth

import (
	"context"
	"net/http"

	"github.com/ctl-sh/ctl/internal/api/health"
)

// ReadSnapshots reads the state of the scheduled snapshots from the leader. Consul agents schedule none.
func ReadSnapshots(ctx context.Context, get GetFunc) (*health.Snapshots, error) {
	s := &health.Snapshots{}
	err := get(ctx, "/v1/ctl/snapshots", s)
	if hasStatus(err, http.StatusNotFound) {
		return s, nil
	}
	return s, err
}
