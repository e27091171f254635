package autojoin

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// Responses of instances.aggregatedList with two pages.
const (
	gceFirst = `{
  "items": {
    "zones/europe-west1-b": {
      "instances": [
        {"tags": {"items": ["http-server", "consul"]},
         "networkInterfaces": [{"networkIP": "10.132.0.2"}, {"networkIP": "192.168.0.2"}]},
        {"tags": {}, "networkInterfaces": [{"networkIP": "10.132.0.3"}]}
      ]
    },
    "zones/europe-west1-c": {"warning": {"code": "NO_RESULTS_ON_PAGE", "message": "There are no results for scope 'zones/europe-west1-c' on this page."}}
  },
  "nextPageToken": "page+2"
}`
	gceSecond = `{"items": {"zones/us-east1-b": {"instances": [
        {"tags": {"items": ["consul"]}, "networkInterfaces": [{"ipv6Address": "fd20:1::2"}]}]}}}`
)

// startFakeGCE returns a server that acts as Compute Engine, metadata server and token endpoint. It
// accepts tokens with this value.
func startFakeGCE(t *testing.T, token string) *httptest.Server {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		query := req.URL.Query()
		switch req.URL.Path {
		case "/computeMetadata/v1/project/project-id", "/computeMetadata/v1/instance/service-accounts/default/token":
			if req.Header.Get("Metadata-Flavor") != "Google" {
				writeResponse(w, http.StatusForbidden, "Missing Metadata-Flavor:Google header.")
			} else if strings.HasSuffix(req.URL.Path, "/token") {
				writeResponse(w, http.StatusOK, `{"access_token":"of-the-instance","expires_in":3200,"token_type":"Bearer"}`)
			} else {
				writeResponse(w, http.StatusOK, "shop-1")
			}
		case "/token":
			if err := req.ParseForm(); err != nil || len(strings.Split(req.Form.Get("assertion"), ".")) != 3 {
				t.Errorf("a token is asked for with %v (%v)", req.Form, err)
			}
			w.Header().Set("Content-Type", "application/json")
			writeResponse(w, http.StatusOK, `{"access_token":"of-the-file","expires_in":3599,"token_type":"Bearer"}`)
		case "/compute/v1/projects/shop-1/aggregated/instances":
			if got := req.Header.Get("Authorization"); got != "Bearer "+token {
				t.Errorf("authorization %q, want that of token %s", got, token)
			}
			if got := query.Get("filter"); got != `status = "RUNNING"` || query.Get("returnPartialSuccess") != "true" {
				t.Errorf("query %v asks for other instances than running ones, or for all zones or none", query)
			}
			writeResponse(w, http.StatusOK, map[string]string{"": gceFirst, "page+2": gceSecond}[query.Get("pageToken")])
		default:
			writeResponse(w, http.StatusForbidden, `{"error": {"code": 403, "message": "Required 'compute.instances.list' permission for 'projects/other'", "status": "PERMISSION_DENIED"}}`)
		}
	}))
	t.Cleanup(s.Close)
	return s
}

func TestGCE(t *testing.T) {
	isolateHome(t)
	s := startFakeGCE(t, "of-the-instance")
	t.Setenv("GCE_METADATA_HOST", strings.TrimPrefix(s.URL, "http://"))
	for entry, want := range map[string]string{
		"tag_value=consul": "10.132.0.2 fd20:1::2",
		"tag_value=consul project_name=shop-1 zone_pattern=eu.*": "10.132.0.2",
		"tag_value=consul zone_pattern=west-*":                   "10.132.0.2",
		"tag_value=consul zone_pattern=asia":                     "error: no matching running instances found",
		"tag_value=cons":                                         "error: no matching running instances found",
		"tag_value=consul project_name=other":                    "error: status 403 Forbidden: Required 'compute.instances.list' permission for 'projects/other'",
	} {
		expectAddresses(t, newTestFinder(t, "provider=gce "+entry, gceProvider{apiURL: s.URL}), want)
	}
}

func TestGCEWithACredentialsFile(t *testing.T) {
	dir := isolateHome(t)
	s := startFakeGCE(t, "of-the-file")
	t.Setenv("GCE_METADATA_HOST", "127.0.0.1:1") // not running on GCE
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(map[string]string{
		"type": "service_account", "project_id": "shop-1", "client_email": "consul@shop-1.iam.gserviceaccount.com", "token_uri": s.URL + "/token",
		"private_key": string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})),
	})
	if err != nil {
		t.Fatal(err)
	}
	path := writeFile(t, dir, "credentials.json", string(text))
	entry := "provider=gce project_name=shop-1 tag_value=consul"
	expectAddresses(t, newTestFinder(t, entry+" credentials_file="+path, gceProvider{apiURL: s.URL}), "10.132.0.2 fd20:1::2")
	expectAddresses(t, newTestFinder(t, entry+" credentials_file="+dir+"/none", gceProvider{apiURL: s.URL}), "error: credentials_file: open "+dir+"/none: no such file")
	expectAddresses(t, newTestFinder(t, entry, gceProvider{apiURL: s.URL}), "error: no credentials found; set credentials_file, or attach a service account to the instance")
	expectAddresses(t, newTestFinder(t, "provider=gce tag_value=a credentials_file="+path, gceProvider{apiURL: s.URL}), "error: project_name is not set and could not be detected on this host")
	t.Setenv("GOOGLE_APPLICATION_CREDENTIALS", path)
	expectAddresses(t, newTestFinder(t, entry, gceProvider{apiURL: s.URL}), "10.132.0.2 fd20:1::2")
	t.Setenv("GOOGLE_APPLICATION_CREDENTIALS", "")
	writeFile(t, dir, ".config/gcloud/application_default_credentials.json", string(text))
	expectAddresses(t, newTestFinder(t, entry, gceProvider{apiURL: s.URL}), "10.132.0.2 fd20:1::2")
}
