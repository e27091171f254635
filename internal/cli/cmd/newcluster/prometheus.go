package newcluster

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/netip"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/util/shellquote"
)

// The files for Prometheus. Those of the datacenter are in a subdirectory, so that one Prometheus can use the files of
// several clusters.
const (
	prometheusConfigFile = "prometheus/prometheus.yml"
	alertRulesFile       = "prometheus/alerts.yml"

	prometheusTargetsName = "targets.json"
	prometheusTokenName   = "secret.token"
)

// prometheusFile returns the path of a file in the datacenter's subdirectory.
func (c *clusterSpec) prometheusFile(name string) string {
	return path.Join("prometheus", c.Datacenter, name)
}

//go:generate cp ../../../../configs/monitoring/alerts.yml alerts_gen.yml
var (
	//go:embed alerts_gen.yml
	alertRules []byte
	//go:embed prometheus.yml
	prometheusConfigText string
)

// generatePrometheusFiles returns the files for Prometheus, by their paths in the cluster's directory.
func generatePrometheusFiles(c *clusterSpec, ca *certgen.CA, token string) (fileSet, error) {
	targets, err := marshalPrometheusTargets(c)
	return fileSet{
		prometheusConfigFile:                    []byte(strings.ReplaceAll(prometheusConfigText, "DATACENTER", c.Datacenter)),
		alertRulesFile:                          alertRules,
		c.prometheusFile(caCertFile):            ca.CertPEM,
		c.prometheusFile(prometheusTokenName):   []byte(token + "\n"),
		c.prometheusFile(prometheusTargetsName): targets,
	}, err
}

// prometheusTarget is an entry in a file for file_sd_configs.
type prometheusTarget struct {
	Targets []netip.AddrPort  `json:"targets"`
	Labels  map[string]string `json:"labels"`
}

// marshalPrometheusTargets lists all hosts. Discovery through the catalog would drop an agent when it stops, and with it
// the alert that it is down.
func marshalPrometheusTargets(c *clusterSpec) ([]byte, error) {
	var list []prometheusTarget
	for _, m := range c.Hosts {
		role := certgen.Client
		if m.Server {
			role = certgen.Server
		}
		list = append(list, prometheusTarget{
			Targets: []netip.AddrPort{netip.AddrPortFrom(m.Address, httpsPort)},
			Labels:  map[string]string{"datacenter": c.Datacenter, "node": m.Name, "role": string(role)},
		})
	}
	return marshalIndentedJSON(list)
}

// formatPrometheusSteps returns the command that starts Prometheus with the files in dir.
func formatPrometheusSteps(dir string) string {
	return fmt.Sprintf("\nTo monitor the cluster, run the following command, or copy %s to your Prometheus host:\n\n"+
		"  prometheus --config.file=%s\n",
		filepath.Join(dir, path.Dir(prometheusConfigFile)), shellquote.Quote(filepath.Join(dir, prometheusConfigFile)))
}

// updatePrometheusTargets rewrites the list of targets if dir has one.
func (o *initOptions) updatePrometheusTargets(dir string, c *clusterSpec) error {
	name := c.prometheusFile(prometheusTargetsName)
	file := filepath.Join(dir, name)
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	targets, err := marshalPrometheusTargets(c)
	if err != nil {
		return err
	}
	if err := (fileSet{name: targets}).writeFilesToDir(dir); err != nil {
		return err
	}
	fmt.Fprintf(o.f.Streams.Err, "Updated %s. If Prometheus uses a copy of this file, copy it again.\n", file)
	return nil
}

// addPrometheusToRunningCluster writes or updates the files for Prometheus. It keeps a token that is still valid, and
// the files that operators edit.
func (o *initOptions) addPrometheusToRunningCluster(ctx context.Context, dir string) error {
	c, ca, err := loadClusterDir(dir)
	if err != nil {
		return err
	}
	if ok, err := o.change.Begin("create a token and the Prometheus configuration for %s in %s", c, dir); !ok {
		return err
	}
	server, err := connectWithManagementToken(ctx, dir, c.serverURLs(), ca)
	if err != nil {
		return cli.Failf("%w\nNothing was written; -prometheus requires a running cluster to create its token", err)
	}
	tokenName := c.prometheusFile(prometheusTokenName)
	old, err := os.ReadFile(filepath.Join(dir, tokenName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// Write the file once before creating a token, so that an unwritable directory leaves no unused token behind.
	if err := (fileSet{tokenName: old}).writeFilesToDir(dir); err != nil {
		return err
	}
	token, err := server.ensurePrometheusToken(ctx, strings.TrimSpace(string(old)))
	if err != nil {
		if len(old) == 0 {
			os.Remove(filepath.Join(dir, tokenName))
		}
		return err
	}
	files, err := generatePrometheusFiles(c, ca, token)
	if err != nil {
		return err
	}
	for _, name := range []string{prometheusConfigFile, alertRulesFile} {
		file := filepath.Join(dir, name)
		if text, err := os.ReadFile(file); err == nil && !slices.Equal(text, files[name]) {
			delete(files, name)
			fmt.Fprintf(o.f.Streams.Err, "Kept %s, which differs from the default. To replace it, delete it and run this command again.\n", file)
		}
	}
	if err := files.writeFilesToDir(dir); err != nil {
		return err
	}
	file := filepath.Join(dir, prometheusConfigFile)
	if err := o.change.Record(file, "Wrote the Prometheus configuration for %s to %s.", c, filepath.Dir(file)); err != nil {
		return err
	}
	fmt.Fprint(o.f.Streams.Err, formatPrometheusSteps(dir))
	return nil
}

// aclPolicy is an ACL policy, or a link to one, in requests and responses.
type aclPolicy struct {
	Name  string
	Rules string `json:",omitempty"`
}

// ensurePrometheusToken returns the secret of a token for Prometheus: old if it is still valid, otherwise a new one.
func (a *apiClient) ensurePrometheusToken(ctx context.Context, old string) (string, error) {
	link := aclPolicy{Name: api.PrometheusPolicyName}
	if old != "" && !strings.ContainsFunc(old, unicode.IsControl) { // a corrupt file cannot be sent in a header
		var t aclToken
		_, err := a.WithToken(old).Get(ctx, "/v1/acl/token/self", client.Options{}, &t)
		if err != nil && client.StatusCode(err) != http.StatusForbidden {
			return "", cli.Failf("Error checking the existing Prometheus token: %w", err)
		}
		if slices.Contains(t.Policies, link) {
			return old, nil
		}
	}
	var policy aclPolicy
	_, err := a.Get(ctx, "/v1/acl/policy/name/"+link.Name, client.Options{}, &policy)
	if code := client.StatusCode(err); code == http.StatusNotFound || code == http.StatusForbidden { // as for a missing policy
		policy = aclPolicy{Name: link.Name, Rules: api.PrometheusPolicyRules}
		_, err = a.Put(ctx, "/v1/acl/policy", client.Options{}, policy, nil)
	}
	if err != nil {
		return "", cli.Failf("Error creating the policy %q: %w", link.Name, err)
	}
	if policy.Rules != api.PrometheusPolicyRules {
		return "", cli.Failf("policy %q already exists with different rules; rename or delete it, and try again", link.Name)
	}
	return a.createToken(ctx, aclToken{Description: api.PrometheusTokenDescription, Policies: []aclPolicy{link}})
}
