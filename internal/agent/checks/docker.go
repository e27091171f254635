package checks

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/util/subprocess"
)

const (
	dockerSocket           = "unix:///var/run/docker.sock"
	dockerShell            = "/bin/sh"
	maxDockerResponseBytes = 64 << 10
)

// dockerClient has the Docker Engine API calls that are needed to run a command in a container. Source: Docker Engine
// API 1.24, exec.
type dockerClient struct {
	client *http.Client
	base   string
}

func newDockerClient(host string) dockerClient {
	if host == "" {
		host = dockerSocket
	}
	t := newTransport(nil)
	if path, ok := strings.CutPrefix(host, "unix://"); ok {
		t.Proxy = nil
		t.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "unix", path)
		}
		return dockerClient{&http.Client{Transport: t}, "http://docker/v1.24"}
	}
	return dockerClient{&http.Client{Transport: t}, "http://" + strings.TrimPrefix(strings.TrimPrefix(host, "tcp://"), "http://") + "/v1.24"}
}

func (c dockerClient) do(ctx context.Context, method, path string, body any) (io.ReadCloser, error) {
	b, err := json.Marshal(body)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, method, c.base+path, bytes.NewReader(b))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := c.client.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode > 299 {
		defer resp.Body.Close()
		text, _ := io.ReadAll(io.LimitReader(resp.Body, maxDockerResponseBytes)) // without it the status is sufficient
		return nil, fmt.Errorf("%s: %s", resp.Status, bytes.TrimSpace(text))
	}
	return resp.Body, nil
}

// doJSON sends a request and decodes the JSON response.
func (c dockerClient) doJSON(ctx context.Context, method, path string, body, result any) error {
	r, err := c.do(ctx, method, path, body)
	if err != nil {
		return err
	}
	defer r.Close()
	return json.NewDecoder(io.LimitReader(r, maxDockerResponseBytes)).Decode(result)
}

// execInContainer runs a command in a container and returns its exit code.
func (c dockerClient) execInContainer(ctx context.Context, container string, args []string, out io.Writer) (int, error) {
	var created struct{ ID string }
	err := c.doJSON(ctx, http.MethodPost, "/containers/"+url.PathEscape(container)+"/exec",
		map[string]any{"AttachStdout": true, "AttachStderr": true, "Cmd": args}, &created)
	if err != nil {
		return 0, fmt.Errorf("create exec in container %s: %w", container, err)
	}
	stream, err := c.do(ctx, http.MethodPost, "/exec/"+url.PathEscape(created.ID)+"/start", map[string]any{"Detach": false, "Tty": false})
	if err != nil {
		return 0, fmt.Errorf("start exec in container %s: %w", container, err)
	}
	err = demuxDockerStream(out, stream)
	_ = stream.Close() // it was read to EOF, or the check was canceled
	if err != nil {
		return 0, fmt.Errorf("read output of exec in container %s: %w", container, err)
	}
	var inspected struct{ ExitCode int }
	if err := c.doJSON(ctx, http.MethodGet, "/exec/"+url.PathEscape(created.ID)+"/json", nil, &inspected); err != nil {
		return 0, fmt.Errorf("inspect exec in container %s: %w", container, err)
	}
	return inspected.ExitCode, nil
}

// demuxDockerStream copies the payload of the stdout and stderr frames to out.
func demuxDockerStream(out io.Writer, stream io.Reader) error {
	header := make([]byte, 8)
	for {
		if _, err := io.ReadFull(stream, header); err != nil {
			if err == io.EOF {
				return nil
			}
			return err
		}
		if _, err := io.CopyN(out, stream, int64(binary.BigEndian.Uint32(header[4:]))); err != nil {
			return err
		}
	}
}

func newDockerProbe(d *Definition, dockerHost string, maxOutputBytes int) probe {
	client := newDockerClient(dockerHost)
	args := d.ScriptArgs
	if len(args) == 1 {
		shell := d.Shell
		if shell == "" {
			shell = dockerShell
		}
		args = []string{shell, "-c", args[0]}
	}
	return func(ctx context.Context) (string, string) {
		tail := subprocess.NewTailBuffer(maxOutputBytes)
		code, err := client.execInContainer(ctx, d.DockerContainerID, args, tail)
		if err != nil {
			return api.Critical, err.Error()
		}
		return statusForExitCode(code), tail.String()
	}
}
