package autojoin

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
)

// A two-page pod list. Servers are joined before they are ready, because they may wait for each other.
const (
	podsFirst = `{"kind": "PodList", "apiVersion": "v1", "metadata": {"resourceVersion": "1452", "continue": "page+2"}, "items": [
  {"metadata": {"name": "consul-0", "annotations": {"consul.hashicorp.com/auto-join-port": "serflan"}},
   "spec": {"containers": [{"name": "log"}, {"name": "consul", "ports": [{"name": "http", "containerPort": 8500}, {"name": "serflan", "containerPort": 8301, "hostPort": 9301, "protocol": "TCP"}]}]},
   "status": {"phase": "Running", "podIP": "10.244.0.5", "hostIP": "192.168.1.5", "conditions": [{"type": "Initialized", "status": "True"}, {"type": "Ready", "status": "True"}]}},
  {"metadata": {"name": "consul-1"}, "spec": {"containers": [{"name": "consul"}]},
   "status": {"phase": "Running", "podIP": "10.244.1.5", "hostIP": "192.168.1.6", "conditions": [{"type": "Ready", "status": "False"}]}},
  {"metadata": {"name": "job"}, "spec": {"containers": [{"name": "consul"}]}, "status": {"phase": "Succeeded", "podIP": "10.244.1.9", "hostIP": "192.168.1.6"}}
]}`
	podsSecond = `{"kind": "PodList", "apiVersion": "v1", "metadata": {}, "items": [
  {"metadata": {"name": "consul-2", "annotations": {"consul.hashicorp.com/auto-join-port": "8302"}}, "spec": {"containers": [{"name": "consul"}]},
   "status": {"phase": "Running", "podIP": "fd00:10:244::7", "hostIP": "192.168.1.7"}},
  {"metadata": {"name": "consul-3"}, "spec": {"containers": [{"name": "consul"}]}, "status": {"phase": "Running"}}
]}`
)

// startFakeAPIServer returns an API server with TLS. It accepts a token, a password or a certificate.
func startFakeAPIServer(t *testing.T) *httptest.Server {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		_, password, _ := req.BasicAuth()
		if req.Header.Get("Authorization") != "Bearer t0ken" && password != "passw0rd" && len(req.TLS.PeerCertificates) == 0 {
			writeResponse(w, http.StatusUnauthorized, `{"kind":"Status","apiVersion":"v1","status":"Failure","message":"Unauthorized","reason":"Unauthorized","code":401}`)
			return
		}
		query := req.URL.Query()
		if req.URL.Path == "/api/v1/namespaces/empty/pods" {
			writeResponse(w, http.StatusOK, `{"kind": "PodList", "apiVersion": "v1", "metadata": {"resourceVersion": "1"}, "items": []}`)
			return
		}
		if req.URL.Path != "/api/v1/pods" && req.URL.Path != "/api/v1/namespaces/consul/pods" {
			writeResponse(w, http.StatusForbidden, `{"kind":"Status","apiVersion":"v1","status":"Failure","message":"pods is forbidden: User \"system:serviceaccount:shop:default\" cannot list resource \"pods\"","code":403}`)
			return
		}
		page := query.Get("continue")
		query.Del("continue")
		if got, want := query.Encode(), "fieldSelector=spec.nodeName%3Da&labelSelector=app+%3D+consul%2Ccomponent%3Dserver&limit=500"; got != want {
			t.Errorf("query\n got %s\nwant %s", got, want)
		}
		writeResponse(w, http.StatusOK, map[string]string{"": podsFirst, "page+2": podsSecond}[page])
	}))
	s.TLS = &tls.Config{ClientAuth: tls.RequestClientCert}
	s.StartTLS()
	t.Cleanup(s.Close)
	return s
}

func encodePEM(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

const selectors = ` label_selector="app = consul,component=server" field_selector=spec.nodeName=a`

func TestKubernetes(t *testing.T) {
	dir := isolateHome(t)
	s := startFakeAPIServer(t)
	ca := encodePEM("CERTIFICATE", s.Certificate().Raw)
	key, err := x509.MarshalPKCS8PrivateKey(s.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, dir, "ca.crt", ca)
	writeFile(t, dir, "token", "t0ken\n")
	writeFile(t, dir, "client.key", encodePEM("PRIVATE KEY", key))
	data := base64.StdEncoding.EncodeToString([]byte(ca))
	config := func(cluster, user string) string {
		return `apiVersion: v1
kind: Config
current-context: shop
contexts:
- {name: other, context: {cluster: none, user: nobody}}
- {name: shop, context: {cluster: shop, user: operator, namespace: elsewhere}}
clusters:
- {name: shop, cluster: {server: "` + s.URL + `/", ` + cluster + `}}
users:
- {name: nobody, user: {exec: {command: aws}}}
- {name: operator, user: {` + user + `}}
`
	}
	const running = "10.244.0.5:8301 10.244.1.5 [fd00:10:244::7]:8302"
	for _, tt := range []struct{ name, config, arguments, want string }{
		{"a token", config("certificate-authority-data: "+data, "token: t0ken"), selectors, running},
		{"files beside it", config("certificate-authority: ca.crt", "tokenFile: token"), selectors, running},
		{"a client certificate", config("certificate-authority: ca.crt", "client-certificate-data: "+data+", client-key: client.key"), selectors, running},
		{"a password", config("insecure-skip-tls-verify: true", "username: operator, password: passw0rd"), selectors, running},
		{"addresses of the hosts", config("certificate-authority: ca.crt", "token: t0ken"), selectors + " host_network=true", "192.168.1.5:9301 192.168.1.6"},
		{"another namespace", config("certificate-authority: ca.crt", "token: t0ken"), " namespace=shop", `error: status 403 Forbidden: pods is forbidden: User "system:serviceaccount:shop:default" cannot list resource "pods"`},
		{"one namespace", config("certificate-authority: ca.crt", "token: t0ken"), selectors + " namespace=consul", running},
		{"a namespace without pods", config("certificate-authority: ca.crt", "token: t0ken"), " namespace=empty", "error: no matching running instances found"},
		{"a wrong token", config("certificate-authority: ca.crt", "token: 0ld"), selectors, "error: status 401 Unauthorized: Unauthorized"},
		{"no authority", config("tls-server-name: ''", "token: t0ken"), selectors, "error: certificate signed by unknown authority"},
		{"a plugin", config("certificate-authority: ca.crt", "exec: {command: aws-iam-authenticator}"), selectors, "error: authentication plugins and impersonation are not supported; use a kubeconfig user with a token or client certificate, or use provider=exec"},
		{"no such context", strings.Replace(config("", ""), "current-context: shop", "current-context: gone", 1), selectors, `error: context "gone" not found; set current-context`},
		{"no such cluster", strings.Replace(config("", ""), "current-context: shop", "current-context: other", 1), selectors, `error: context "other" does not refer to a cluster with a server`},
		{"another document", "s3cret: [", selectors, "error: not a valid kubeconfig YAML file"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			expectAddresses(t, newTestFinder(t, "provider=k8s kubeconfig="+writeFile(t, dir, "config", tt.config)+tt.arguments, nil), tt.want)
		})
	}

	expectAddresses(t, newTestFinder(t, "provider=k8s", nil), "error: "+errNoKubernetes.Error())
	t.Setenv("KUBECONFIG", dir+"/none:"+writeFile(t, dir, "other", config("certificate-authority: ca.crt", "token: 0ld")))
	expectAddresses(t, newTestFinder(t, "provider=k8s"+selectors, nil), "error: status 401")
	at, err := url.Parse(s.URL)
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("KUBERNETES_SERVICE_HOST", at.Hostname())
	t.Setenv("KUBERNETES_SERVICE_PORT", at.Port())
	expectAddresses(t, newTestFinder(t, "provider=k8s"+selectors, k8sProvider{serviceAccountDir: dir}), running)
	expectAddresses(t, newTestFinder(t, "provider=k8s"+selectors, k8sProvider{serviceAccountDir: dir + "/none"}), "error: status 401") // the file again
}
