// Package bucket stores scheduled snapshots in Amazon S3 or an S3-compatible server.
//
// It does no scheduling; see package backup. It is separate from that package because the client library is larger than
// all of it.
package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"
	smithylog "github.com/aws/smithy-go/logging"

	"github.com/ctl-sh/ctl/internal/server/backup"
)

// S3 is a bucket in Amazon S3 or an S3-compatible server. It implements backup.Storage.
type S3 struct {
	Name string
	// Prefix is the object key prefix, without a trailing slash.
	Prefix string
	// Region and Endpoint may be empty: then they come from AWS's environment variables, files or instance metadata.
	// Endpoint is a URL.
	Region, Endpoint string
	// PathStyle sends the bucket name in the path instead of the host name.
	PathStyle bool
	// Encrypt enables server-side encryption with the server's keys; KMS enables it with KMSKey or, if that is empty,
	// the account's default key.
	Encrypt, KMS bool
	KMSKey       string
	// AccessKeyID and SecretAccessKey may be empty: then the credentials are those that AWS's own tools use.
	AccessKeyID, SecretAccessKey string
}

// idleTimeout is the time without any progress after which a request to a bucket fails.
const idleTimeout = 2 * time.Minute

// String implements backup.Storage.
func (b S3) String() string { return strings.TrimSuffix("s3://"+b.Name+"/"+b.Prefix, "/") }

func (b S3) objectKey(name string) string { return strings.TrimPrefix(b.Prefix+"/"+name, "/") }

// newClient returns a new client, so that changed credentials in AWS's files apply.
func (b S3) newClient(ctx context.Context) (*s3.Client, error) {
	// One connection per request is cheap at one snapshot an hour, and none is left open in between.
	connections := awshttp.NewBuildableClient().WithTransportOptions(func(t *http.Transport) { t.DisableKeepAlives = true })
	options := []func(*config.LoadOptions) error{
		config.WithHTTPClient(connections),
		config.WithEC2IMDSRegion(),
		config.WithLogger(smithylog.Nop{}), // the default writes to standard error
	}
	region := b.Region
	if region == "" && b.Endpoint != "" {
		region = "us-east-1" // servers other than Amazon's usually have none, and accept this one
	}
	if region != "" {
		options = append(options, config.WithRegion(region))
	}
	if b.AccessKeyID != "" {
		options = append(options, config.WithCredentialsProvider(credentials.NewStaticCredentialsProvider(b.AccessKeyID, b.SecretAccessKey, "")))
	}
	settings, err := config.LoadDefaultConfig(ctx, options...)
	if err != nil {
		return nil, fmt.Errorf("cannot load the AWS configuration (fix it, or set s3_region and the access key): %w", err)
	}
	if _, err := settings.Credentials.Retrieve(ctx); err != nil {
		return nil, fmt.Errorf("no credentials found for %s (set access_key_id and secret_access_key, or assign a role to the instance): %w", b, err)
	}
	return s3.NewFromConfig(settings, func(o *s3.Options) {
		o.UsePathStyle = b.PathStyle
		if b.Endpoint != "" {
			o.BaseEndpoint = aws.String(b.Endpoint)
		}
		// The signature contains the hash of the object. The additional checksums are unknown to many servers.
		o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
		o.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
	}), nil
}

// withClientAndIdleTimeout calls do with a new client. The context that do receives is canceled if progress is not
// called for idleTimeout.
func (b S3) withClientAndIdleTimeout(ctx context.Context, do func(ctx context.Context, c *s3.Client, progress func()) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(idleTimeout, func() { cancel(fmt.Errorf("%s did not respond for %v", b, idleTimeout)) })
	defer timer.Stop()
	c, err := b.newClient(ctx)
	if err == nil {
		err = b.simplifyError(do(ctx, c, func() { timer.Reset(idleTimeout) }))
	}
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// simplifyError returns the cause of an error without the details of the client library.
func (b S3) simplifyError(err error) error {
	if apiErr, ok := errors.AsType[smithy.APIError](err); ok {
		return fmt.Errorf("%s: %s: %s", b, apiErr.ErrorCode(), apiErr.ErrorMessage())
	}
	if urlErr, ok := errors.AsType[*url.Error](err); ok {
		return urlErr
	}
	return err
}

// List implements backup.Storage.
func (b S3) List(ctx context.Context) ([]backup.File, error) {
	var files []backup.File
	err := b.withClientAndIdleTimeout(ctx, func(ctx context.Context, c *s3.Client, progress func()) error {
		prefix := b.objectKey("")
		pages := s3.NewListObjectsV2Paginator(c, &s3.ListObjectsV2Input{Bucket: &b.Name, Prefix: &prefix})
		for pages.HasMorePages() {
			page, err := pages.NextPage(ctx)
			if err != nil {
				return err
			}
			progress()
			for _, o := range page.Contents {
				files = append(files, backup.File{Name: strings.TrimPrefix(aws.ToString(o.Key), prefix), Size: aws.ToInt64(o.Size)})
			}
		}
		return nil
	})
	return files, err
}

// Put implements backup.Storage. It sends the file in one request, for which S3 has a limit of 5 GB: the server stores
// all of it or nothing.
func (b S3) Put(ctx context.Context, path, name string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return b.withClientAndIdleTimeout(ctx, func(ctx context.Context, c *s3.Client, progress func()) error {
		key := b.objectKey(name)
		in := &s3.PutObjectInput{Bucket: &b.Name, Key: &key, Body: progressReader{f, progress}, ContentType: aws.String("application/x-gzip")}
		switch {
		case b.KMS:
			in.ServerSideEncryption = types.ServerSideEncryptionAwsKms
			if b.KMSKey != "" {
				in.SSEKMSKeyId = &b.KMSKey
			}
		case b.Encrypt:
			in.ServerSideEncryption = types.ServerSideEncryptionAes256
		}
		_, err := c.PutObject(ctx, in)
		return err
	})
}

// progressReader reports each read.
type progressReader struct {
	io.ReadSeeker
	progress func()
}

func (w progressReader) Read(b []byte) (int, error) {
	w.progress()
	return w.ReadSeeker.Read(b)
}

// Remove implements backup.Storage.
func (b S3) Remove(ctx context.Context, name string) error {
	return b.withClientAndIdleTimeout(ctx, func(ctx context.Context, c *s3.Client, _ func()) error {
		key := b.objectKey(name)
		_, err := c.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &b.Name, Key: &key})
		return err
	})
}
