package login

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/util/filter"
	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
)

const (
	// kubernetesTimeout is the timeout of each Kubernetes API request.
	kubernetesTimeout = 10 * time.Second
	// maxResponseBytes is the maximum size of a Kubernetes API response.
	maxResponseBytes = 1 << 20
	// nameAnnotation is the service account annotation that overrides the account's name.
	nameAnnotation = "consul.hashicorp.com/service-name"
)

// kubernetesMethod validates service account tokens with the Kubernetes API server. Its field names match the public
// API.
type kubernetesMethod struct {
	Host, CACert, ServiceAccountJWT string

	client *http.Client
}

func parseKubernetesMethod(config []byte) (authenticator, error) {
	m := &kubernetesMethod{}
	if err := decodeConfig(config, m); err != nil {
		return nil, err
	}
	switch {
	case m.Host == "":
		return nil, errors.New("Config.Host is required")
	case m.ServiceAccountJWT == "":
		return nil, errors.New("Config.ServiceAccountJWT is required")
	}
	if u, err := url.Parse(m.Host); err != nil || u.Scheme == "" || u.Host == "" {
		if u, err = url.Parse("https://" + m.Host); err != nil || u.Path != "" && u.Path != "/" {
			return nil, fmt.Errorf("Config.Host must be a URL or a host:port pair: %q", m.Host)
		}
		m.Host = u.String()
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	if m.CACert != "" {
		roots := x509.NewCertPool()
		if !roots.AppendCertsFromPEM([]byte(m.CACert)) {
			return nil, errors.New("Config.CACert does not contain a PEM-encoded certificate")
		}
		transport.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	}
	m.client = &http.Client{Transport: transport, Timeout: kubernetesTimeout}
	return m, nil
}

func (m *kubernetesMethod) validateConfig() error {
	if m.CACert == "" {
		return errors.New("Config.CACert is required")
	}
	if !jwtRegexp().MatchString(strings.Join(strings.Fields(m.ServiceAccountJWT), "")) {
		return errors.New("Config.ServiceAccountJWT is not a valid JWT")
	}
	return nil
}

// jwtRegexp matches three parts in base64, the first of which is a JSON object.
var jwtRegexp = lazyregexp.New(`^e[\w-]{2,}=*\.[\w=-]*\.[\w=-]*$`)

func (*kubernetesMethod) validateSelector(selector string) error {
	_, err := filter.Compile[struct {
		ServiceAccount ServiceAccount `bexpr:"serviceaccount"`
	}](selector)
	return err
}

func (*kubernetesMethod) attributeNames() []string {
	return []string{"serviceaccount.name", "serviceaccount.namespace", "serviceaccount.uid"}
}

func (m *kubernetesMethod) authenticate(ctx context.Context, bearerToken string) (*Identity, error) {
	type spec struct {
		Token string `json:"token"`
	}
	body, err := json.Marshal(struct {
		Kind       string `json:"kind"`
		APIVersion string `json:"apiVersion"`
		Spec       spec   `json:"spec"`
	}{"TokenReview", "authentication.k8s.io/v1", spec{bearerToken}})
	if err != nil {
		return nil, err
	}
	var review struct {
		Status struct {
			Authenticated bool
			Error         string
			User          struct{ Username, UID string }
		}
	}
	if err := m.doRequest(ctx, http.MethodPost, "/apis/authentication.k8s.io/v1/tokenreviews", body, &review); err != nil {
		return nil, fmt.Errorf("token review by Kubernetes failed: %w", err)
	}
	if !review.Status.Authenticated {
		return nil, fmt.Errorf("lookup failed: service account jwt not valid: %s", review.Status.Error)
	}
	// system:serviceaccount:NAMESPACE:NAME
	parts := strings.Split(review.Status.User.Username, ":")
	if len(parts) != 4 || parts[0] != "system" || parts[1] != "serviceaccount" {
		return nil, errors.New("lookup failed: the token does not belong to a service account")
	}
	account := ServiceAccount{Namespace: parts[2], Name: parts[3], UID: review.Status.User.UID}
	var details struct {
		Metadata struct{ Annotations map[string]string }
	}
	path := "/api/v1/namespaces/" + url.PathEscape(account.Namespace) + "/serviceaccounts/" + url.PathEscape(account.Name)
	if err := m.doRequest(ctx, http.MethodGet, path, nil, &details); err != nil {
		return nil, fmt.Errorf("read the service account: %w", err)
	}
	if name := details.Metadata.Annotations[nameAnnotation]; name != "" {
		account.Name = name
	}
	return &Identity{ServiceAccount: account}, nil
}

func (m *kubernetesMethod) doRequest(ctx context.Context, method, path string, body []byte, out any) error {
	req, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(m.Host, "/")+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(m.ServiceAccountJWT))
	req.Header.Set("Content-Type", "application/json")
	resp, err := m.client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	respBody, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err != nil {
		return err
	}
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("status %d", resp.StatusCode) // the body may contain the token
	}
	return json.Unmarshal(respBody, out)
}
