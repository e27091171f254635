package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
)

func cmdHTTP(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, neg, args, 2, "http METHOD URL [BODY]")
	body := ""
	if len(args) > 2 {
		body = args[2]
	}
	if file, ok := strings.CutPrefix(body, "@"); ok {
		body = ts.ReadFile(file)
	}
	status, header, text, err := sendRequest(args[0], args[1], body)
	ts.Check(err)
	_, err = io.WriteString(ts.Stdout(), formatResponse(status, header, text))
	ts.Check(err)
}

// formatResponse formats a response for scripts: status, headers and body.
func formatResponse(status int, header http.Header, body string) string {
	var out strings.Builder
	fmt.Fprintf(&out, "%d\n", status)
	_ = header.Write(&out) // writing to a Builder never fails
	fmt.Fprintf(&out, "\n%s\n", body)
	return out.String()
}

func sendRequest(method, url, body string) (int, http.Header, string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return 0, nil, "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, nil, "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return resp.StatusCode, resp.Header, string(text), err
}

// cmdSend sends raw bytes to a port, for requests that no HTTP client would send.
func cmdSend(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, neg, args, 2, "send ADDRESS FILE")
	conn, err := net.DialTimeout("tcp", args[0], waitTimeout)
	ts.Check(err)
	defer conn.Close()
	ts.Check(conn.SetDeadline(time.Now().Add(waitTimeout)))
	_, err = io.WriteString(conn, strings.ReplaceAll(strings.TrimSuffix(ts.ReadFile(args[1]), "\n"), "\n", "\r\n"))
	ts.Check(err)
	ts.Check(conn.(*net.TCPConn).CloseWrite())
	_, err = io.Copy(ts.Stdout(), conn)
	ts.Check(err)
}

func cmdCapture(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, neg, args, 2, "capture NAME REGEXP")
	want, err := regexp.Compile("(?m)" + args[1])
	ts.Check(err)
	found := want.FindStringSubmatch(ts.ReadFile("stdout"))
	if len(found) < 2 {
		ts.Fatalf("stdout has no %q, or it has no group:\n%s", args[1], ts.ReadFile("stdout"))
	}
	ts.Setenv(args[0], found[1])
}
