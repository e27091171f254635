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

// gce queries Google's Compute Engine for the running instances of a project with a network tag.
type gce struct {
	api string
}

// computeScope permits listing instances, but no changes.
const computeScope = "https://www.googleapis.com/auth/compute.readonly"

func (g gce) addresses(ctx context.Context, e joinspec.Entry) ([]string, error) {
	zones, err := regexp.Compile(e.Get("zone_pattern"))
	if err != nil {
		return nil, fmt.Errorf("zone_pattern: %w", err)
	}
	token, err := googleToken(ctx, e.Get("credentials_file"))
	if err != nil {
		return nil, err
	}
	project := e.Get("project_name")
	if project == "" {
		body, err := googleMetadata(ctx, "project/project-id")
		if err != nil {
			return nil, fmt.Errorf("project_name is not set, and could not be determined on this machine: %w", err)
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
	instances := g.api + "/compute/v1/projects/" + url.PathEscape(project) + "/aggregated/instances?"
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
			return nil, errEndless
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

// googleToken returns an access token for the credentials in a file, or else for the service
// account of the instance. It looks in the same places as google.FindDefaultCredentials. That
// function never queries the metadata server again after it did not answer once, which happens
// while a machine starts.
func googleToken(ctx context.Context, file string) (string, error) {
	file = cmp.Or(file, os.Getenv("GOOGLE_APPLICATION_CREDENTIALS"))
	text, err := []byte(nil), error(fs.ErrNotExist)
	if file != "" {
		text, err = os.ReadFile(file)
	} else if known := gcloudFile(); known != "" {
		text, err = os.ReadFile(known)
	}
	if file == "" && errors.Is(err, fs.ErrNotExist) {
		return instanceToken(ctx)
	}
	if err != nil {
		return "", fmt.Errorf("credentials_file: %w", err)
	}
	ctx = context.WithValue(ctx, oauth2.HTTPClient, client(nil))
	//nolint:staticcheck // deprecated for files that strangers send; this one is the operator's
	who, err := google.CredentialsFromJSON(ctx, text, computeScope)
	if err != nil {
		return "", fmt.Errorf("credentials_file: %w", err)
	}
	token, err := who.TokenSource.Token()
	if err != nil {
		return "", fmt.Errorf("get a token: %w", err)
	}
	return token.AccessToken, nil
}

// gcloudFile is the path of the credentials of `gcloud auth application-default login`.
func gcloudFile() string {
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

func instanceToken(ctx context.Context) (string, error) {
	var token struct {
		Access string `json:"access_token"`
	}
	req, err := googleMetadataRequest(ctx, "instance/service-accounts/default/token")
	if err == nil {
		err = fetchJSON(machine(), req, &token)
	}
	if err != nil {
		return "", fmt.Errorf("no credentials: set credentials_file, or give the instance a service account: %w", err)
	}
	return token.Access, nil
}

func googleMetadata(ctx context.Context, name string) ([]byte, error) {
	req, err := googleMetadataRequest(ctx, name)
	if err != nil {
		return nil, err
	}
	return fetch(machine(), req, func([]byte) string { return "" })
}

// googleMetadataRequest returns a request to the metadata server, at the address that Google's own
// tools use.
func googleMetadataRequest(ctx context.Context, name string) (*http.Request, error) {
	host := cmp.Or(os.Getenv("GCE_METADATA_HOST"), "169.254.169.254")
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+host+"/computeMetadata/v1/"+name, nil)
	if err == nil {
		req.Header.Set("Metadata-Flavor", "Google")
	}
	return req, err
}
