package autojoin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/ctl-sh/ctl/internal/config/joinspec"
)

// azureProvider queries the Azure Resource Manager for network interfaces with a tag, or for those of a
// scale set in Uniform mode.
type azureProvider struct {
	loginURL, apiURL, metadataURL string
}

// Versions of the API for each type of resource.
const (
	interfacesVersion = "2023-09-01"
	scaleSetVersion   = "2018-10-01" // the only version for the interfaces of scale sets
	metadataVersion   = "2018-02-01"
)

func (a azureProvider) listAddresses(ctx context.Context, e joinspec.Entry) ([]string, error) {
	subscription := azureSetting(e, "subscription_id", "SUBSCRIPTION_ID")
	if subscription == "" {
		return nil, errors.New("missing subscription_id; set it or the ARM_SUBSCRIPTION_ID environment variable")
	}
	token, err := a.fetchAccessToken(ctx, e)
	if err != nil {
		return nil, err
	}
	reqURL, version := a.apiURL+"/subscriptions/"+url.PathEscape(subscription), interfacesVersion
	if set := e.Get("vm_scale_set"); set != "" {
		reqURL += "/resourceGroups/" + url.PathEscape(e.Get("resource_group")) +
			"/providers/Microsoft.Compute/virtualMachineScaleSets/" + url.PathEscape(set) + "/networkInterfaces"
		version = scaleSetVersion
	} else {
		reqURL += "/providers/Microsoft.Network/networkInterfaces"
	}
	reqURL += "?api-version=" + version
	var found []string
	for {
		var page struct {
			Interfaces []azureInterface `json:"value"`
			Next       string           `json:"nextLink"`
		}
		if err := getJSON(ctx, reqURL, token, &page); err != nil {
			return nil, err
		}
		for _, i := range page.Interfaces {
			wanted := e.Get("vm_scale_set") != "" || i.hasTag(e.Get("tag_name"), e.Get("tag_value"))
			if address := i.privateAddress(); wanted && address != "" {
				found = append(found, address)
			}
		}
		if page.Next == "" {
			return found, nil
		}
		if page.Next == reqURL {
			return nil, errPaginationLoop
		}
		if !sameSchemeAndHost(page.Next, reqURL) {
			return nil, errors.New("cannot fetch the next page of results: its link points to a different host, where the " +
				"access token is not valid")
		}
		reqURL = page.Next
	}
}

// sameSchemeAndHost reports whether two URLs have the same host. Azure may add the default port.
func sameSchemeAndHost(a, b string) bool {
	x, errX := url.Parse(a)
	y, errY := url.Parse(b)
	return errX == nil && errY == nil && x.Scheme == y.Scheme && x.Hostname() == y.Hostname()
}

type azureInterface struct {
	Tags       map[string]string `json:"tags"`
	Properties struct {
		Configurations []struct {
			Properties struct {
				Address string `json:"privateIPAddress"`
				Primary bool   `json:"primary"`
			} `json:"properties"`
		} `json:"ipConfigurations"`
	} `json:"properties"`
}

// hasTag reports whether the interface has the tag. Azure ignores case in tag names.
func (i azureInterface) hasTag(name, value string) bool {
	for n, v := range i.Tags {
		if strings.EqualFold(n, name) {
			return v == value
		}
	}
	return false
}

// privateAddress returns the primary private address, or the first one.
func (i azureInterface) privateAddress() string {
	first := ""
	for _, c := range i.Properties.Configurations {
		if c.Properties.Primary {
			return c.Properties.Address
		}
		first = cmp.Or(first, c.Properties.Address)
	}
	return first
}

// azureSetting returns an argument, falling back to the ARM_ (Terraform, Consul) and AZURE_ environment variables.
func azureSetting(e joinspec.Entry, argument, envSuffix string) string {
	return cmp.Or(e.Get(argument), os.Getenv("ARM_"+envSuffix), os.Getenv("AZURE_"+envSuffix))
}

// fetchAccessToken returns an access token for the service principal or, if one of its three settings is missing, for
// the host's managed identity. As in Consul, AZURE_CLIENT_ID selects that identity, client_id does not.
func (a azureProvider) fetchAccessToken(ctx context.Context, e joinspec.Entry) (string, error) {
	tenant, id := azureSetting(e, "tenant_id", "TENANT_ID"), azureSetting(e, "client_id", "CLIENT_ID")
	secret := azureSetting(e, "secret_access_key", "CLIENT_SECRET")
	var token struct {
		Access string `json:"access_token"`
	}
	if tenant == "" || id == "" || secret == "" {
		query := url.Values{"api-version": {metadataVersion}, "resource": {a.apiURL + "/"}}
		if identity := os.Getenv("AZURE_CLIENT_ID"); identity != "" {
			query.Set("client_id", identity)
		}
		reqURL := a.metadataURL + "/metadata/identity/oauth2/token?" + query.Encode()
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, reqURL, nil)
		if err != nil {
			return "", err
		}
		req.Header.Set("Metadata", "true")
		if err := fetchJSON(newMetadataClient(), req, &token); err != nil {
			return "", fmt.Errorf("no credentials found; set tenant_id, client_id and secret_access_key, or assign a managed "+
				"identity to the VM: %w", err)
		}
		return token.Access, nil
	}
	form := url.Values{
		"grant_type": {"client_credentials"}, "scope": {a.apiURL + "/.default"},
		"client_id": {id}, "client_secret": {secret},
	}
	reqURL := a.loginURL + "/" + url.PathEscape(tenant) + "/oauth2/v2.0/token"
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, reqURL, strings.NewReader(form.Encode()))
	if err != nil {
		return "", err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if err := fetchJSON(newHTTPClient(nil), req, &token); err != nil {
		// The secret may come from the environment, where Entry.Hide does not see it.
		return "", errors.New("login failed: " + strings.ReplaceAll(err.Error(), secret, "hidden"))
	}
	return token.Access, nil
}
