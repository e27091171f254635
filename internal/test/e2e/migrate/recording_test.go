package migrate

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
)

// recordingFile contains the responses of a Consul 1.16 cluster after populateCluster, one per line.
const recordingFile = "testdata/consul.jsonl"

// recordedResponse is the response to a request without index and wait.
type recordedResponse struct {
	Request string // path and query
	Status  int
	Index   string
	Body    string
}

// requestKey returns the key under which a response is recorded.
func requestKey(u *url.URL) string {
	query := u.Query()
	query.Del("index")
	query.Del("wait")
	return u.Path + "?" + query.Encode()
}

// recording is a fake old cluster that replays recorded responses. It accepts service registrations.
type recording struct {
	responses map[string]recordedResponse
	stop      chan struct{}

	mu       sync.Mutex
	received []string // bodies of transactions
}

// startReplayServer starts a recorded cluster and returns its address.
func startReplayServer(t *testing.T) (*recording, string) {
	t.Helper()
	data, err := os.ReadFile(recordingFile)
	if err != nil {
		t.Fatal(err)
	}
	r := &recording{responses: map[string]recordedResponse{}, stop: make(chan struct{})}
	for d := json.NewDecoder(bytes.NewReader(data)); ; {
		var a recordedResponse
		if err := d.Decode(&a); err == io.EOF {
			break
		} else if err != nil {
			t.Fatalf("%s: %v", recordingFile, err)
		}
		r.responses[a.Request] = a
	}
	srv := httptest.NewServer(r)
	t.Cleanup(func() {
		close(r.stop)
		srv.Close()
	})
	return r, srv.URL
}

// ServeHTTP implements http.Handler.
func (r *recording) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if req.Header.Get("X-Consul-Token") != managementToken {
		http.Error(w, "Permission denied", http.StatusForbidden)
		return
	}
	if req.Method != http.MethodGet {
		body, _ := io.ReadAll(req.Body)
		r.mu.Lock()
		r.received = append(r.received, string(body))
		r.mu.Unlock()
		fmt.Fprint(w, `{"Results":[],"Errors":null}`)
		return
	}
	a, known := r.responses[requestKey(req.URL)]
	switch {
	case known && a.Index != "" && req.URL.Query().Get("index") == a.Index:
		select { // nothing changes
		case <-req.Context().Done():
		case <-r.stop:
		}
		return
	case known:
	case strings.HasPrefix(req.URL.Path, "/v1/catalog/node/"):
		a.Body = "null"
	case strings.HasPrefix(req.URL.Path, "/v1/health/node/"):
		a.Body = "[]"
	default:
		a.Status = http.StatusNotFound
	}
	w.Header().Set("X-Consul-Index", a.Index)
	if a.Status != 0 {
		w.WriteHeader(a.Status)
	}
	fmt.Fprint(w, a.Body)
}

func (r *recording) hasRegisteredNode(node string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.received, func(body string) bool { return strings.Contains(body, `"Node":"`+node+`"`) })
}

// startRecordingProxy forwards requests to a real agent, and writes the first response to each to recordingFile during
// test cleanup. It returns the proxy's URL.
func startRecordingProxy(t *testing.T, to string) string {
	t.Helper()
	target, err := url.Parse(to)
	if err != nil {
		t.Fatal(err)
	}
	var mu sync.Mutex
	responses := map[string]recordedResponse{}
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(target)
		r.Out.Header.Set("Accept-Encoding", "identity") // the recording is text
	}}
	proxy.ModifyResponse = func(resp *http.Response) error {
		body, err := io.ReadAll(resp.Body)
		resp.Body = io.NopCloser(bytes.NewReader(body))
		request := requestKey(resp.Request.URL)
		mu.Lock()
		defer mu.Unlock()
		if _, known := responses[request]; !known && resp.Request.Method == http.MethodGet && !strings.Contains(request, "-new") {
			responses[request] = recordedResponse{request, resp.StatusCode, resp.Header.Get("X-Consul-Index"), string(body)}
		}
		return err
	}
	srv := httptest.NewServer(proxy)
	t.Cleanup(func() {
		srv.CloseClientConnections()
		mu.Lock()
		defer mu.Unlock()
		var file bytes.Buffer
		for _, request := range slices.Sorted(maps.Keys(responses)) {
			line, err := json.Marshal(responses[request])
			if err != nil {
				t.Error(err)
			}
			file.Write(append(line, '\n'))
		}
		if err := os.WriteFile(recordingFile, file.Bytes(), 0o644); err != nil {
			t.Error(err)
		}
	})
	return srv.URL
}
