package autojoin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/google"

	"github.com/ctl-sh/ctl/internal/config/joinspec"
)

// gceProvider queries Google Compute Engine for a project's running instances with a network tag.
type gceProvider struct {
	apiURL string
}

// computeScope permits listing instances, but no changes.
const computeScope = "https://www.googleapis.com/auth/compute.readonly"

func (g gceProvider) listAddresses(ctx context.Context, e joinspec.Entry) ([]string, error) {
	zones, err := regexp.Compile(e.Get("zone_pattern"))
	if err != nil {
		return nil, fmt.Errorf("zone_pattern: %w", err)
	}
	token, err := fetchGoogleToken(ctx, e.Get("credentials_file"))
	if err != nil {
		return nil, err
	}
	project := e.Get("project_name")
	if project == "" {
		body, err := fetchGoogleMetadata(ctx, "project/project-id")
		if err != nil {
			return nil, fmt.Errorf("project_name is not set and could not be detected on this host: %w", err)
		}
		project = string(body)
	}
	query := url.Values{
		"filter":     {`status = "RUNNING"`},
		"fields":     {"items/*/instances(tags/items,networkInterfaces(networkIP,ipv6Address)),nextPageToken"},
		"maxResults": {"500"},
		// If a zone is down, only its instances are missing.
		"returnPartialSuccess": {"true"},
	}
	instances := g.apiURL + "/compute/v1/projects/" + url.PathEscape(project) + "/aggregated/instances?"
	var found []string
	for {
		var page struct {
			Items map[string]struct {
				Instances []gceInstance `json:"instances"`
			} `json:"items"`
			Next string `json:"nextPageToken"`
		}
		if err := getJSON(ctx, instances+query.Encode(), token, &page); err != nil {
			return nil, err
		}
		for name, zone := range page.Items {
			if !zones.MatchString(strings.TrimPrefix(name, "zones/")) {
				continue
			}
			for _, i := range zone.Instances {
				if slices.Contains(i.Tags.Items, e.Get("tag_value")) && len(i.Interfaces) > 0 {
					found = append(found, cmp.Or(i.Interfaces[0].IP, i.Interfaces[0].V6))
				}
			}
		}
		if page.Next == "" {
			return found, nil
		}
		if page.Next == query.Get("pageToken") {
			return nil, errPaginationLoop
		}
		query.Set("pageToken", page.Next)
	}
}

// gceInstance has the requested fields of an instance.
type gceInstance struct {
	Tags struct {
		Items []string `json:"items"`
	} `json:"tags"`
	Interfaces []struct {
		IP string `json:"networkIP"`
		V6 string `json:"ipv6Address"`
	} `json:"networkInterfaces"`
}

// fetchGoogleToken returns an access token for the credentials in a file, or else for the instance's service account.
// It looks in the same places as google.FindDefaultCredentials, but that function never retries the metadata server
// after one failure, which can happen during boot.
func fetchGoogleToken(ctx context.Context, credentialsFile string) (string, error) {
	credentialsFile = cmp.Or(credentialsFile, os.Getenv("GOOGLE_APPLICATION_CREDENTIALS"))
	text, err := []byte(nil), error(fs.ErrNotExist)
	if credentialsFile != "" {
		text, err = os.ReadFile(credentialsFile)
	} else if defaultPath := gcloudCredentialsPath(); defaultPath != "" {
		text, err = os.ReadFile(defaultPath)
	}
	if credentialsFile == "" && errors.Is(err, fs.ErrNotExist) {
		return fetchInstanceToken(ctx)
	}
	if err != nil {
		return "", fmt.Errorf("credentials_file: %w", err)
	}
	ctx = context.WithValue(ctx, oauth2.HTTPClient, newHTTPClient(nil))
	//nolint:staticcheck // deprecated for untrusted files; this one is the operator's
	creds, err := google.CredentialsFromJSON(ctx, text, computeScope)
	if err != nil {
		return "", fmt.Errorf("credentials_file: %w", err)
	}
	token, err := creds.TokenSource.Token()
	if err != nil {
		return "", fmt.Errorf("get access token: %w", err)
	}
	return token.AccessToken, nil
}

// gcloudCredentialsPath returns the file written by `gcloud auth application-default login`.
func gcloudCredentialsPath() string {
	const name = "application_default_credentials.json"
	if runtime.GOOS == "windows" {
		return filepath.Join(os.Getenv("APPDATA"), "gcloud", name)
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "" // services have no home directory
	}
	return filepath.Join(home, ".config", "gcloud", name)
}

func fetchInstanceToken(ctx context.Context) (string, error) {
	var token struct {
		Access string `json:"access_token"`
	}
	req, err := newGoogleMetadataRequest(ctx, "instance/service-accounts/default/token")
	if err == nil {
		err = fetchJSON(newMetadataClient(), req, &token)
	}
	if err != nil {
		return "", fmt.Errorf("no credentials found; set credentials_file, or attach a service account to the instance: %w", err)
	}
	return token.Access, nil
}

func fetchGoogleMetadata(ctx context.Context, name string) ([]byte, error) {
	req, err := newGoogleMetadataRequest(ctx, name)
	if err != nil {
		return nil, err
	}
	return fetchBody(newMetadataClient(), req, func([]byte) string { return "" })
}

// newGoogleMetadataRequest returns a request to the metadata server, at the address that Google's own
// tools use.
func newGoogleMetadataRequest(ctx context.Context, name string) (*http.Request, error) {
	host := cmp.Or(os.Getenv("GCE_METADATA_HOST"), "169.254.169.254")
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+host+"/computeMetadata/v1/"+name, nil)
	if err == nil {
		req.Header.Set("Metadata-Flavor", "Google")
	}
	return req, err
}
