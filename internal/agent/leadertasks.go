package agent

import (
	"github.com/ctl-sh/ctl/internal/agent/definitions"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/api/mirror"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/server/backup"
	"github.com/ctl-sh/ctl/internal/server/backup/bucket"
	"github.com/ctl-sh/ctl/internal/server/replication"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// leaderTaskConfig contains the settings of a server's leader tasks. Clients do not use it.
type leaderTaskConfig struct {
	// snapshots saves the state on a schedule.
	snapshots *backup.Scheduler
	// replication tracks the progress of replication from the primary datacenter.
	replication replication.Progress
	// bootstrapEntries are the config entries from the configuration files. They are created if they do not exist.
	bootstrapEntries watchable.Value[[]entry.Entry]
	// mirrors replicates KV keys from other datacenters.
	mirrors *mirror.Manager
}

// initLeaderTaskConfig builds the parts of leader tasks that outlast a term, because a reload changes their settings.
func (a *Agent) initLeaderTaskConfig(rt *config.Runtime) error {
	entries, err := definitions.Entries(rt.Config)
	if err != nil {
		return err
	}
	a.leaderConfig = &leaderTaskConfig{
		snapshots: backup.New(backup.Config{
			Datacenter: rt.Datacenter,
			Node:       rt.NodeName,
			TempDir:    rt.DataDir,
			Logger:     a.log,
		}),
		mirrors: mirror.NewManager(a.guard.PinningTransport(a.apiWithAgentToken()), a.log),
	}
	a.leaderConfig.configure(rt, entries)
	return nil
}

// configure applies the settings of rt, whose parsed config entries are bootstrapEntries.
func (c *leaderTaskConfig) configure(rt *config.Runtime, bootstrapEntries []entry.Entry) {
	c.snapshots.SetSettings(snapshotSettings(rt))
	c.mirrors.SetSpecs(mirrorSpecs(rt))
	c.bootstrapEntries.Set(bootstrapEntries)
}

// mirrorSpecs returns the configured KV mirrors.
func mirrorSpecs(rt *config.Runtime) []mirror.Spec {
	var specs []mirror.Spec
	for _, m := range rt.ParsedKVMirrors() {
		specs = append(specs, mirror.Spec{
			Datacenter: m.Datacenter,
			Prefix:     m.Prefix,
			Target:     m.TargetPrefix,
			Token:      m.Token,
		})
	}
	return specs
}

// snapshotSettings returns the settings of scheduled snapshots.
func snapshotSettings(rt *config.Runtime) backup.Settings {
	c, s3 := rt.SnapshotAgent, rt.SnapshotAgent.AWSStorage
	s := backup.Settings{Interval: c.Snapshot.Interval, Retain: c.Snapshot.Retain}
	switch {
	case s3.Bucket != "":
		s.Storage = bucket.S3{
			Name:            s3.Bucket,
			Prefix:          s3.KeyPrefix,
			Region:          s3.Region,
			Endpoint:        s3.Endpoint,
			PathStyle:       s3.ForcePathStyle,
			Encrypt:         s3.ServerSideEncryption,
			KMS:             s3.EnableKMS,
			KMSKey:          s3.KMSKey,
			AccessKeyID:     s3.AccessKeyID,
			SecretAccessKey: s3.SecretAccessKey,
		}
	case c.LocalStorage.Path != "":
		s.Storage = backup.Directory(c.LocalStorage.Path)
	}
	return s
}
