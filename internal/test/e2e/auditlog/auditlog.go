// Package auditlog checks the logs of all agents in a test run: every write that a client requested is in the audit log
// exactly once, and no log contains a secret.
//
// scripts/test.sh sets the environment variable Dir. Packages that start agents then add Settings and call Begin and
// End, which appends one line per agent to the file Results. The script summarizes these and fails if there is a
// problem. The request log is the independent record of what clients requested.
package auditlog

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
)

// Dir is the environment variable that names the results directory. If it is empty, agents are not checked.
const Dir = "CTL_TEST_RECORDS"

// Results is the file in Dir with one line for each agent.
const Results = "agents"

// Files holds the paths of an agent's files.
type Files struct {
	// Log is the agent's output, and Audit its audit log.
	Log, Audit string
	// Data is the data directory. Its Raft log contains token secrets.
	Data string
	// KnownSecrets are secrets that the agent received in another way, such as its configuration.
	KnownSecrets []string
}

// Enabled reports whether agents are checked.
func Enabled() bool { return os.Getenv(Dir) != "" }

// Settings returns the configuration settings that an agent needs in order to be checked.
func Settings(auditPath string) map[string]any {
	return map[string]any{"log_level": "DEBUG", "audit": map[string]any{"enabled": true, "sink": map[string]any{"path": auditPath}}}
}

// Agent is a running agent.
type Agent struct {
	name                   string
	files                  Files
	logOffset, auditOffset int64 // file sizes before the agent started
}

// Begin records the file sizes before an agent starts. It returns nil if agents are not checked.
func Begin(name string, f Files) *Agent {
	if !Enabled() {
		return nil
	}
	return &Agent{name, f, fileSize(f.Log), fileSize(f.Audit)}
}

func fileSize(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}

// End checks the files of an agent that has exited. killed means that it had no time to flush its last lines.
func (a *Agent) End(killed bool) {
	if a == nil {
		return
	}
	log, logErr := readFrom(a.files.Log, a.logOffset)
	audit, auditErr := readFrom(a.files.Audit, a.auditOffset)
	result := checkLogs(log, audit, append(findTokenSecrets(a.files.Data), a.files.KnownSecrets...), killed)
	if logErr != nil {
		result.problem = logErr.Error()
	} else if auditErr != nil {
		result.problem = auditErr.Error()
	}
	out, err := os.OpenFile(filepath.Join(os.Getenv(Dir), Results), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		panic(err) // the run would pass without the check
	}
	defer out.Close()
	fmt.Fprintf(out, "%d %d %d %s: %s\n", result.writes, result.secrets, len(log)+len(audit), a.name, strings.ReplaceAll(result.problem, "\n", "\\n"))
}

func readFrom(path string, offset int64) ([]byte, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) { // the agent exited early
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if fileSize(path) < offset { // a test has removed it
		offset = 0
	}
	if _, err := f.Seek(offset, io.SeekStart); err != nil {
		return nil, err
	}
	return io.ReadAll(f)
}

// checkResult is the result of checking one agent.
type checkResult struct {
	writes  int // requests in the audit log
	secrets int // secrets that were searched for
	problem string
}

// checkLogs compares the request log with the audit log, and searches both for secrets.
func checkLogs(log, audit []byte, secrets []string, killed bool) checkResult {
	slices.Sort(secrets)
	secrets = slices.Compact(secrets)
	r := checkResult{secrets: len(secrets)}
	for _, s := range secrets {
		for _, text := range [][]byte{log, audit} {
			if i := bytes.Index(text, []byte(s)); i >= 0 {
				r.problem = "a secret is in: " + string(lineAt(text, i))
				return r
			}
		}
	}
	wanted, written := parseLoggedWrites(log), parseAuditLog(audit)
	r.writes = len(written)
	missing, extra := unmatchedRequests(wanted, written), unmatchedRequests(written, wanted)
	if killed {
		missing, extra = dropUnflushed(missing, wanted), dropUnflushed(extra, written)
	}
	switch {
	case !bytes.Contains(log, []byte("[DEBUG]")): // the test chose another log level
	case len(missing) > 0:
		r.problem = fmt.Sprintf("%d requests are not in the audit log: %q", len(missing), missing[:min(5, len(missing))])
	case len(extra) > 0:
		r.problem = fmt.Sprintf("%d lines of the audit log have no request: %q", len(extra), extra[:min(5, len(extra))])
	}
	return r
}

// lineAt returns the line of text that contains offset.
func lineAt(text []byte, offset int) []byte {
	begin := bytes.LastIndexByte(text[:offset], '\n') + 1
	if end := bytes.IndexByte(text[offset:], '\n'); end >= 0 {
		return text[begin : offset+end]
	}
	return text[begin:]
}

// unmatchedRequests returns the multiset difference a - b, in a's order.
func unmatchedRequests(a, b []request) (rest []request) {
	count := map[string]int{}
	for _, r := range b {
		count[r.key]++
	}
	for _, r := range a {
		if count[r.key]--; count[r.key] < 0 {
			rest = append(rest, r)
		}
	}
	return rest
}

// maxUnflushed is the number of final requests whose lines a killed agent may not have written.
const maxUnflushed = 100

// dropUnflushed removes from some the requests that are among the last maxUnflushed of all.
func dropUnflushed(some, all []request) []request {
	last := all[max(0, len(all)-maxUnflushed):]
	return slices.DeleteFunc(some, func(r request) bool { return slices.Contains(last, r) })
}

var requestFinishedPattern = lazyregexp.New(`: request finished: .*?method=(\S+) path=("[^\n]*?"|\S+) from=(\S+) status=(\d+)(.*)`)

// request is a request in one of the logs. The key is the same in both: client address, method and status.
type request struct{ key, text string }

// parseLoggedWrites returns the potentially mutating requests in an agent's log. Paths with two slashes are redirected
// first.
func parseLoggedWrites(log []byte) (all []request) {
	for _, m := range requestFinishedPattern().FindAllSubmatch(log, -1) {
		method := string(m[1])
		if client.IsSafeRequest(method, strings.Trim(string(m[2]), `"`)) || string(m[4]) == "307" || bytes.Contains(m[5], []byte("Invalid URL path")) {
			continue
		}
		all = append(all, request{fmt.Sprintf("%s %s %s", m[3], method, m[4]), string(m[0])})
	}
	return all
}

// parseAuditLog returns the requests in an audit log.
func parseAuditLog(text []byte) (all []request) {
	for l := range bytes.Lines(text) {
		var entry struct {
			From, Method string
			Status       int
		}
		if json.Unmarshal(l, &entry) != nil {
			continue // a killed agent's last line
		}
		all = append(all, request{fmt.Sprintf("%s %s %d", entry.From, entry.Method, entry.Status), string(l)})
	}
	return all
}

// A token in the Raft log begins with its accessor ID and secret ID, encoded as in package acl.
const (
	uuidLength     = 36
	uuidHeader     = "\xd9\x24" // msgpack header of a 36-byte string
	accessorPrefix = "\xa1a" + uuidHeader
	secretPrefix   = "\xa1s" + uuidHeader
	tokenBytes     = len(accessorPrefix) + uuidLength + len(secretPrefix) + uuidLength
)

// extractTokenSecrets returns the secrets of the tokens in encoded data.
func extractTokenSecrets(data []byte) (all []string) {
	for {
		i := bytes.Index(data, []byte(accessorPrefix))
		if i < 0 || len(data) < i+tokenBytes {
			return all
		}
		next := data[i+len(accessorPrefix)+uuidLength:]
		if text, ok := bytes.CutPrefix(next, []byte(secretPrefix)); ok {
			all = append(all, string(text[:uuidLength]))
		}
		data = next
	}
}

// findTokenSecrets returns the token secrets in a data directory.
func findTokenSecrets(dataDir string) (all []string) {
	_ = filepath.WalkDir(dataDir, func(path string, e fs.DirEntry, err error) error { // an agent without data has no directory
		if err != nil || !e.Type().IsRegular() {
			return nil
		}
		f, err := os.Open(path)
		if err != nil {
			return nil
		}
		defer f.Close()
		in := bufio.NewReaderSize(f, 1<<20)
		for {
			chunk, err := in.Peek(1 << 20)
			all = append(all, extractTokenSecrets(chunk)...)
			if err != nil {
				return nil
			}
			_, _ = in.Discard(len(chunk) - tokenBytes) // a token may straddle two chunks
		}
	})
	return all
}
