package acl

import (
	"os"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/outfile"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// NewLoginCommand returns `ctl login`.
func NewLoginCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "login [options]", Short: "Log in with an auth method", Args: cli.NoArguments,
		Long: `Exchange a bearer token, such as a Kubernetes service account token or a CI
job's JWT, for an ACL token. The new token's SecretID is written to a file.`,
		Example: "ctl login -method ci -bearer-token-file job.jwt -token-sink-file ctl.token\nctl kv get -token-file ctl.token config/web",
	}
	flags := cmd.Flags()
	method := flags.String("method", "", "`NAME` of the auth method")
	_ = flags.String("type", "", "auth method type (optional)")
	bearer := flags.String("bearer-token-file", "", "`FILE` that contains the bearer token")
	sink := flags.String("token-sink-file", "", "`FILE` to write the new token's SecretID to")
	var meta cli.KeyValues
	flags.Var(&meta, "meta", "metadata to add to the token description, as `NAME=VALUE`; can be repeated")
	usesAWS := addAWSLoginFlags(flags)
	conn := f.ConnectServer(cmd)
	var change *cli.Change
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if usesAWS() {
			return cli.FailKindf(failure.Unsupported, "the -aws-* flags require the aws-iam auth method, which is not "+
				"supported; use a jwt or kubernetes auth method with -bearer-token-file")
		}
		for _, flag := range []struct{ name, value string }{{"method", *method}, {"token-sink-file", *sink}, {"bearer-token-file", *bearer}} {
			if flag.value == "" {
				return cli.Usagef(cmd, "Missing required '-%s' flag", flag.name)
			}
		}
		data, err := os.ReadFile(*bearer)
		if err != nil {
			return cli.Failf("Error reading the bearer token: %w", err)
		}
		token := strings.TrimSpace(string(data))
		if token == "" {
			return cli.Failf("No bearer token found in %s", *bearer)
		}
		client, err := conn.Client()
		if err != nil {
			return err
		}
		if ok, err := change.Begin("create a token with the auth method %s", *method); !ok || err != nil {
			return err
		}
		t, _, err := client.ACL().Login(&api.ACLLoginParams{AuthMethod: *method, BearerToken: token, Meta: meta}, conn.WriteOptions(cmd.Context()))
		if err != nil {
			return cli.Failf("Error logging in: %w", err)
		}
		if err := outfile.WriteBytes(*sink, []byte(t.SecretID)); err != nil {
			return cli.Failf("Error writing the token to %s: %w", *sink, err)
		}
		return nil
	}
	change = f.Change(cmd, conn)
	return cmd
}

// addAWSLoginFlags adds Consul's flags for the aws-iam auth method as hidden flags. The returned function reports
// whether any of them has a value.
func addAWSLoginFlags(flags *pflag.FlagSet) (used func() bool) {
	aws := pflag.NewFlagSet("", pflag.ContinueOnError)
	for _, name := range []string{"auto-bearer-token", "include-entity"} {
		aws.Bool("aws-"+name, false, "not supported")
	}
	for _, name := range []string{
		"access-key-id", "region", "secret-access-key", "server-id-header-value", "session-token", "sts-endpoint",
	} {
		aws.String("aws-"+name, "", "not supported")
	}
	aws.VisitAll(func(f *pflag.Flag) { f.Hidden = true })
	flags.AddFlagSet(aws)
	return func() (used bool) {
		aws.VisitAll(func(f *pflag.Flag) { used = used || f.Value.String() != f.DefValue })
		return used
	}
}

// NewLogoutCommand returns `ctl logout`.
func NewLogoutCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "logout [options]", Short: "Delete a token created by ctl login", Args: cli.NoArguments,
		Example: "ctl logout -token-file ctl.token",
	}
	conn := f.ConnectServer(cmd)
	var change *cli.Change
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		client, err := conn.Client()
		if err != nil {
			return err
		}
		if ok, err := change.Begin("delete the current token"); !ok || err != nil {
			return err
		}
		if _, err := client.ACL().Logout(conn.WriteOptions(cmd.Context())); err != nil {
			return cli.Failf("Error destroying token: %w", err)
		}
		return nil
	}
	change = f.Change(cmd, conn)
	return cmd
}
