package config

import (
	"net/url"
	"strings"
	"time"
)

// SnapshotAgent configures scheduled snapshots. The settings are those of Consul's snapshot agent.
type SnapshotAgent struct {
	// When snapshots are saved, and how many are kept.
	Snapshot SnapshotSchedule `key:"snapshot"`
	// Snapshots in a directory on the leader's host.
	LocalStorage LocalStorage `key:"local_storage"`
	// Snapshots in a bucket on Amazon S3 or an S3-compatible server.
	AWSStorage AWSStorage `key:"aws_storage"`
}

// SnapshotSchedule is the schedule of snapshots.
type SnapshotSchedule struct {
	// Interval between snapshots, at least 1s. A failed snapshot is retried sooner. Longer loses more writes if all
	// servers are lost; shorter causes more load.
	Interval time.Duration `key:"interval" default:"1h" reload:"yes"`
	// Number of snapshots to keep. Older ones are removed after a new one is stored.
	Retain int `key:"retain" default:"30" reload:"yes"`
}

// LocalStorage is a directory for snapshots.
type LocalStorage struct {
	// Directory for the snapshots. Each server stores those that it saves while it is the leader, so a
	// directory that all servers share keeps them together.
	Path string `key:"path" reload:"yes"`
}

// AWSStorage is a bucket for snapshots.
type AWSStorage struct {
	// Bucket for the snapshots. If it is set, local_storage has no effect.
	Bucket string `key:"s3_bucket" reload:"yes"`
	// Region of the bucket.
	Region string `key:"s3_region" derived:"that of AWS's environment variables, files or instance metadata" reload:"yes"`
	// Prefix of the object names in the bucket, without a trailing slash.
	KeyPrefix string `key:"s3_key_prefix" default:"consul-snapshot" reload:"yes"`
	// URL of a server other than Amazon's, such as "https://minio.example.com:9000".
	Endpoint string `key:"s3_endpoint" reload:"yes"`
	// Send the bucket name in the path instead of the host name, which many servers other than Amazon's require.
	ForcePathStyle bool `key:"s3_force_path_style" derived:"true with s3_endpoint, else false" reload:"yes"`
	// Let the server encrypt the snapshots with keys that it manages (AES-256).
	ServerSideEncryption bool `key:"s3_server_side_encryption" default:"false" reload:"yes"`
	// Let the server encrypt the snapshots with an AWS KMS key.
	EnableKMS bool `key:"s3_enable_kms" default:"false" reload:"yes"`
	// ID of that key.
	KMSKey string `key:"s3_kms_key" derived:"the account's default key" reload:"yes"`
	// Access key. Without it, the credentials are those that AWS's own tools use: from the environment,
	// ~/.aws/credentials, or the role of the container or instance.
	AccessKeyID string `key:"access_key_id" secret:"yes" reload:"yes"`
	// Secret that belongs to access_key_id.
	SecretAccessKey string `key:"secret_access_key" secret:"yes" reload:"yes"`
}

// Enabled reports whether snapshots are saved.
func (s *SnapshotAgent) Enabled() bool { return s.LocalStorage.Path != "" || s.AWSStorage.Bucket != "" }

// deriveS3PathStyle sets the values that depend on other settings.
func (c *Config) deriveS3PathStyle() {
	if !c.isExplicitlySet("snapshot_agent.aws_storage.s3_force_path_style") {
		c.SnapshotAgent.AWSStorage.ForcePathStyle = c.SnapshotAgent.AWSStorage.Endpoint != ""
	}
}

// validateSnapshotAgent validates the settings for scheduled snapshots. No invalid value has a safe fallback: the
// operator would rely on snapshots that do not exist.
func (v validator) validateSnapshotAgent() {
	const keyPrefix = "snapshot_agent."
	s := &v.c.SnapshotAgent
	var set []string
	for _, k := range Schema().Keys() {
		if strings.HasPrefix(k.Path, keyPrefix) && k.HasField() && v.c.isExplicitlySet(k.Path) {
			set = append(set, k.Path)
		}
	}
	if len(set) == 0 {
		return
	}
	if !s.Enabled() {
		v.addProblem(set, "set snapshot_agent.local_storage.path or snapshot_agent.aws_storage.s3_bucket", "no snapshot is saved, because there is no place for it")
	}
	if s.Snapshot.Interval < time.Second {
		v.addProblem([]string{keyPrefix + "snapshot.interval"}, `choose a longer time, such as "1h"`, "%v is too short. Must be at least 1s", s.Snapshot.Interval)
	}
	if s.Snapshot.Retain < 1 {
		v.addProblem([]string{keyPrefix + "snapshot.retain"}, "choose a larger number", "%d cannot be used. Must be at least 1", s.Snapshot.Retain)
	}
	if !v.c.Server {
		v.addWarning(set[0], "only servers save snapshots: it has no effect on a client")
	}
	v.validateS3Bucket(&s.AWSStorage)
	if s.AWSStorage.Bucket != "" && s.LocalStorage.Path != "" {
		v.addWarning(keyPrefix+"local_storage.path", "it has no effect, because the snapshots are stored in the bucket %s", s.AWSStorage.Bucket)
	}
}

func (v validator) validateS3Bucket(s *AWSStorage) {
	const keyPrefix = "snapshot_agent.aws_storage."
	if strings.ContainsAny(s.Bucket, "/: ") {
		v.addProblem([]string{keyPrefix + "s3_bucket"}, "write only the name of the bucket; s3_key_prefix is for the path inside", "%q is not the name of a bucket", s.Bucket)
	}
	if s.Endpoint != "" {
		u, err := url.Parse(s.Endpoint)
		if err != nil || (u.Scheme != "https" && u.Scheme != "http") || u.Host == "" || u.User != nil {
			v.addProblem([]string{keyPrefix + "s3_endpoint"}, `write it like "https://minio.example.com:9000", without credentials`, "it is not the URL of a server")
		}
	}
	switch {
	case s.AccessKeyID != "" && s.SecretAccessKey == "":
		v.addProblem([]string{keyPrefix + "access_key_id"}, "set secret_access_key, too, or remove access_key_id", "secret_access_key is missing")
	case s.AccessKeyID == "" && s.SecretAccessKey != "":
		v.addProblem([]string{keyPrefix + "secret_access_key"}, "set access_key_id, too, or remove secret_access_key", "access_key_id is missing")
	}
	if s.KMSKey != "" && !s.EnableKMS {
		v.addProblem([]string{keyPrefix + "s3_kms_key"}, "set s3_enable_kms = true, or remove it", "the snapshots are not encrypted with it, because s3_enable_kms is false")
	}
}
