package autojoin

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
)

// startFakeAzure returns a server that acts as login, metadata server and Resource Manager.
func startFakeAzure(t *testing.T) azureProvider {
	var s *httptest.Server
	nic := func(tags, address string) string {
		return fmt.Sprintf(`{"name": "nic", "tags": %s, "properties": {"ipConfigurations": [
			{"name": "second", "properties": {"privateIPAddress": "10.9.9.9", "primary": false}},
			{"name": "ipconfig1", "properties": {"privateIPAddress": %q, "privateIPAllocationMethod": "Dynamic", "primary": true}}]}}`, tags, address)
	}
	s = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		query := req.URL.Query()
		if req.Method == http.MethodGet && req.URL.Path != "/metadata/identity/oauth2/token" {
			if got := req.Header.Get("Authorization"); got != "Bearer of-the-principal" && got != "Bearer of-the-machine" {
				writeResponse(w, http.StatusUnauthorized, `{"error":{"code":"AuthenticationFailed","message":"Authentication failed."}}`)
				return
			}
		}
		switch req.URL.Path {
		case "/tenant-1/oauth2/v2.0/token":
			if err := req.ParseForm(); err != nil || req.PostForm.Encode() != "client_id=app&client_secret=s3cret%2B%3D&grant_type=client_credentials&scope="+
				"http%3A%2F%2F"+req.Host[:9]+"%3A"+req.Host[10:]+"%2F.default" {
				writeResponse(w, http.StatusUnauthorized, `{"error":"invalid_client","error_description":"AADSTS7000215: Invalid client secret provided: `+req.PostForm.Get("client_secret")+`"}`)
				return
			}
			writeResponse(w, http.StatusOK, `{"token_type":"Bearer","expires_in":3599,"access_token":"of-the-principal"}`)
		case "/metadata/identity/oauth2/token":
			if req.Header.Get("Metadata") != "true" || query.Get("resource") != s.URL+"/" {
				writeResponse(w, http.StatusBadRequest, `{"error":"invalid_request","error_description":"Required metadata header not specified"}`)
				return
			}
			if id := query.Get("client_id"); id != "" && id != "identity-1" {
				writeResponse(w, http.StatusBadRequest, `{"error":"invalid_request","error_description":"Identity not found"}`)
				return
			}
			writeResponse(w, http.StatusOK, `{"access_token":"of-the-machine","expires_in":"3599","token_type":"Bearer"}`)
		case "/subscriptions/sub-1/providers/Microsoft.Network/networkInterfaces":
			if query.Get("$skipToken") == "" {
				writeResponse(w, http.StatusOK, `{"value": [`+nic(`{"role": "server"}`, "10.0.0.4")+`,`+nic(`{"role": "web"}`, "10.0.0.5")+`],
					"nextLink": "`+s.URL+req.URL.Path+`?api-version=2023-09-01&$skipToken=2"}`)
				return
			}
			writeResponse(w, http.StatusOK, `{"value": [`+nic(`{"Role": "server"}`, "10.0.0.6")+`,`+nic(`null`, "10.0.0.7")+`]}`)
		case "/subscriptions/sub-1/resourceGroups/rg/providers/Microsoft.Compute/virtualMachineScaleSets/consul/networkInterfaces":
			writeResponse(w, http.StatusOK, `{"value": [`+nic(`null`, "10.1.0.4")+`]}`)
		case "/subscriptions/empty/providers/Microsoft.Network/networkInterfaces":
			writeResponse(w, http.StatusOK, `{"value": []}`)
		case "/subscriptions/sub-2/providers/Microsoft.Network/networkInterfaces":
			writeResponse(w, http.StatusOK, `{"value": [], "nextLink": "http://elsewhere.example/"}`)
		default:
			writeResponse(w, http.StatusForbidden, `{"error":{"code":"AuthorizationFailed","message":"The client 'app' does not have authorization to perform action"}}`)
		}
	}))
	t.Cleanup(s.Close)
	return azureProvider{loginURL: s.URL, apiURL: s.URL, metadataURL: s.URL}
}

func TestAzure(t *testing.T) {
	isolateHome(t)
	a := startFakeAzure(t)
	const (
		keys = " tenant_id=tenant-1 client_id=app secret_access_key='s3cret+='"
		tag  = " tag_name=role tag_value=server"
	)
	for entry, want := range map[string]string{
		"subscription_id=sub-1" + keys + tag:                           "10.0.0.4 10.0.0.6",
		"subscription_id=sub-1" + tag:                                  "10.0.0.4 10.0.0.6",
		"subscription_id=sub-1 resource_group=rg vm_scale_set=consul":  "10.1.0.4",
		"subscription_id=sub-1 resource_group=rg vm_scale_set=other":   "error: status 403 Forbidden: The client 'app' does not have authorization",
		"subscription_id=sub-2" + tag:                                  "error: cannot fetch the next page of results: its link points to a different host",
		"subscription_id=empty" + tag:                                  "error: no matching running instances found",
		tag:                                                            "error: missing subscription_id",
		"subscription_id=sub-1 client_id=app tenant_id=tenant-1" + tag: "10.0.0.4 10.0.0.6", // managed identity
		"subscription_id=s tenant_id=tenant-1 client_id=app secret_access_key=wrong" + tag: "error: login failed: POST " + a.loginURL + "/tenant-1/oauth2/v2.0/token: status 401 Unauthorized: AADSTS7000215: Invalid client secret provided: hidden",
	} {
		expectAddresses(t, newTestFinder(t, "provider=azure "+entry, a), want)
	}
	t.Setenv("AZURE_CLIENT_ID", "identity-1")
	expectAddresses(t, newTestFinder(t, "provider=azure subscription_id=sub-1"+tag, a), "10.0.0.4 10.0.0.6")
	t.Setenv("AZURE_CLIENT_ID", "identity-2")
	expectAddresses(t, newTestFinder(t, "provider=azure subscription_id=sub-1"+tag, a), "error: no credentials found; set tenant_id, client_id and secret_access_key, or assign a managed identity to the VM: GET "+
		a.metadataURL+"/metadata/identity/oauth2/token: status 400 Bad Request: Identity not found")
	t.Setenv("ARM_SUBSCRIPTION_ID", "sub-1")
	t.Setenv("ARM_TENANT_ID", "tenant-1")
	t.Setenv("ARM_CLIENT_ID", "app")
	t.Setenv("ARM_CLIENT_SECRET", "s3cret+=")
	expectAddresses(t, newTestFinder(t, "provider=azure"+tag, a), "10.0.0.4 10.0.0.6")
	// An error does not contain a secret from the environment either.
	t.Setenv("ARM_CLIENT_SECRET", "fr0mtheenvironment")
	if _, err := newTestFinder(t, "provider=azure"+tag, a).Addresses(t.Context()); err == nil || err.Error() != "login failed: POST "+a.loginURL+"/tenant-1/oauth2/v2.0/token: status 401 Unauthorized: AADSTS7000215: Invalid client secret provided: hidden" {
		t.Errorf("the error is %v, want one without the secret", err)
	}
}
