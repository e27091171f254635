package clusterhealth

import (
	"context"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/health"
)

// ReadSnapshots reads the state of the scheduled snapshots from the leader. Consul agents schedule none.
func ReadSnapshots(ctx context.Context, agent *client.Client) (*health.Snapshots, error) {
	s, err := agent.SnapshotSchedule(ctx, client.Options{})
	if isNotFound(err) {
		return &s, nil
	}
	return &s, err
}
