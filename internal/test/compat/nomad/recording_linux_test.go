package nomad

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"
)

// recording replays testdata/recorded.txt, which describes its own format.
type recording struct {
	*cluster
	// created holds the tokens that have been created and not yet deleted.
	created []api.ACLToken
}

func (r *recording) runJob(t *testing.T) []proxy { return r.replay(t, 0) }
func (r *recording) stopJob(t *testing.T)        { r.replay(t, 1) }

// replay replays a section of the recording, and returns the proxies that it bootstraps.
func (r *recording) replay(t *testing.T, section int) (proxies []proxy) {
	text, err := os.ReadFile("testdata/recorded.txt")
	must(t, err)
	policy, _, err := r.api.ACL().PolicyReadByName("nomad-user", nil)
	must(t, err)
	replacer := strings.NewReplacer("127.0.0.1:850", r.host+":850", "10.7.0.1", r.host, "POLICY", policy.ID)
	for line := range strings.Lines(strings.Split(replacer.Replace(string(text)), "\nstop\n")[section]) {
		who, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch who {
		case "", "#":
		case "consul":
			args := strings.Fields(strings.ReplaceAll(rest, "SECRET", r.created[len(r.created)-1].SecretID))
			proxies = append(proxies, proxy{
				bootstrap: runCommand(t, filepath.Join(r.binDir, "consul"), args...),
				socket:    func(string) string { return r.host + ":8502" }, // where Nomad forwards the socket to
			})
		default:
			r.send(t, r.tokens[who], rest)
		}
	}
	return proxies
}

// send sends a request of the form METHOD PATH [BODY], which must succeed.
func (r *recording) send(t *testing.T, token, request string) {
	if prefix, ok := strings.CutSuffix(request, "ACCESSOR"); ok {
		request, r.created = prefix+r.created[0].AccessorID, r.created[1:]
	}
	method, rest, _ := strings.Cut(request, " ")
	path, body, _ := strings.Cut(rest, " ")
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+r.host+":8500"+path, strings.NewReader(body))
	must(t, err)
	req.Header.Set("X-Consul-Token", token)
	resp, err := http.DefaultClient.Do(req)
	must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: got %s, %s, %v, want 200", request, resp.Status, text, err)
	}
	if method == http.MethodPut && path == "/v1/acl/token" {
		var created api.ACLToken
		must(t, json.Unmarshal(text, &created))
		r.created = append(r.created, created)
	}
}
