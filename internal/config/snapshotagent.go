package config

import (
	"net/url"
	"strings"
	"time"
)

// SnapshotAgent configures scheduled snapshots. The settings are those of Consul's snapshot agent.
type SnapshotAgent struct {
	// Snapshot schedule and retention.
	Snapshot SnapshotSchedule `key:"snapshot"`
	// Store snapshots in a directory on the leader's host.
	LocalStorage LocalStorage `key:"local_storage"`
	// Store snapshots in Amazon S3 or S3-compatible storage.
	AWSStorage AWSStorage `key:"aws_storage"`
}

// SnapshotSchedule is the schedule of snapshots.
type SnapshotSchedule struct {
	// Interval between snapshots. Must be at least 1s. Failed snapshots are retried sooner. A longer interval means
	// more data loss if all servers are lost; a shorter interval adds load.
	Interval time.Duration `key:"interval" default:"1h" reload:"yes"`
	// Number of snapshots to retain. Older snapshots are deleted after a new one is saved.
	Retain int `key:"retain" default:"30" reload:"yes"`
}

// LocalStorage is a directory for snapshots.
type LocalStorage struct {
	// Directory to save snapshots in. The current leader writes each snapshot. To keep all snapshots in one place, use
	// a directory that all servers share.
	Path string `key:"path" reload:"yes"`
}

// AWSStorage is a bucket for snapshots.
type AWSStorage struct {
	// S3 bucket to save snapshots in. If set, local_storage is ignored.
	Bucket string `key:"s3_bucket" reload:"yes"`
	// AWS region of the bucket.
	Region string `key:"s3_region" derived:"from AWS environment variables, config files or instance metadata" reload:"yes"`
	// Prefix for snapshot object keys, without a trailing slash.
	KeyPrefix string `key:"s3_key_prefix" default:"consul-snapshot" reload:"yes"`
	// URL of an S3-compatible service, such as "https://minio.example.com:9000".
	Endpoint string `key:"s3_endpoint" reload:"yes"`
	// Use path-style URLs, with the bucket name in the path instead of the hostname. Many S3-compatible services
	// require this.
	ForcePathStyle bool `key:"s3_force_path_style" derived:"true if s3_endpoint is set, otherwise false" reload:"yes"`
	// Enable server-side encryption with S3-managed keys (AES-256).
	ServerSideEncryption bool `key:"s3_server_side_encryption" default:"false" reload:"yes"`
	// Enable server-side encryption with an AWS KMS key.
	EnableKMS bool `key:"s3_enable_kms" default:"false" reload:"yes"`
	// ID of the KMS key to use with s3_enable_kms.
	KMSKey string `key:"s3_kms_key" derived:"the account's default key" reload:"yes"`
	// AWS access key ID. If unset, credentials come from the standard AWS sources: environment variables,
	// ~/.aws/credentials, or the container or instance role.
	AccessKeyID string `key:"access_key_id" secret:"yes" reload:"yes"`
	// AWS secret access key for access_key_id.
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
	if !v.c.Server {
		v.addWarning(set[0], "ignored on client agents; only servers save snapshots")
		return
	}
	if !s.Enabled() {
		v.addProblem(set, "set snapshot_agent.local_storage.path or snapshot_agent.aws_storage.s3_bucket", "no snapshot storage is configured")
	}
	if s.Snapshot.Interval < time.Second {
		v.addProblem([]string{keyPrefix + "snapshot.interval"}, `use a longer interval, such as "1h"`, "must be at least 1s, got %v", s.Snapshot.Interval)
	}
	if s.Snapshot.Retain < 1 {
		v.addProblem([]string{keyPrefix + "snapshot.retain"}, "use a larger value", "must be at least 1, got %d", s.Snapshot.Retain)
	}
	v.validateS3Bucket(&s.AWSStorage)
	if s.AWSStorage.Bucket != "" && s.LocalStorage.Path != "" {
		v.addWarning(keyPrefix+"local_storage.path", "ignored because snapshots are stored in the S3 bucket %s", s.AWSStorage.Bucket)
	}
}

func (v validator) validateS3Bucket(s *AWSStorage) {
	const keyPrefix = "snapshot_agent.aws_storage."
	if strings.ContainsAny(s.Bucket, "/: ") {
		v.addProblem([]string{keyPrefix + "s3_bucket"}, "specify only the bucket name, and use s3_key_prefix for a path within the bucket", "invalid bucket name %q", s.Bucket)
	}
	if s.Endpoint != "" {
		u, err := url.Parse(s.Endpoint)
		if err != nil || (u.Scheme != "https" && u.Scheme != "http") || u.Host == "" || u.User != nil {
			v.addProblem([]string{keyPrefix + "s3_endpoint"}, `use a URL without credentials, such as "https://minio.example.com:9000"`, "invalid endpoint URL")
		}
	}
	switch {
	case s.AccessKeyID != "" && s.SecretAccessKey == "":
		v.addProblem([]string{keyPrefix + "access_key_id"}, "set secret_access_key or remove access_key_id", "secret_access_key is missing")
	case s.AccessKeyID == "" && s.SecretAccessKey != "":
		v.addProblem([]string{keyPrefix + "secret_access_key"}, "set access_key_id or remove secret_access_key", "access_key_id is missing")
	}
	if s.KMSKey != "" && !s.EnableKMS {
		v.addProblem([]string{keyPrefix + "s3_kms_key"}, "set s3_enable_kms = true or remove s3_kms_key", "this key would not be used because s3_enable_kms is false")
	}
}
