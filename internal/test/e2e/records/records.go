// Package records checks what the agents of a whole test run have written: every change that a client requested is in
// the audit log exactly once, and no file contains a secret.
//
// `make process` sets the environment variable Dir. Then packages that start agents add the settings of Settings and
// call Begin and End, which writes one line about each agent to the file Results, and `make process` sums them up and
// fails if there is a problem. The log of requests is the independent list of what clients have requested.
package records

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

	"github.com/ctl-sh/ctl/internal/api/readonly"
	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
)

// Dir is the environment variable with the directory of the results; "" if agents are not checked.
const Dir = "CTL_TEST_RECORDS"

// Results is the file in Dir with one line for each agent.
const Results = "agents"

// Files are the files of an agent.
type Files struct {
	// Log is the output of the agent, and Audit its audit log.
	Log, Audit string
	// Data is the data directory. Its log of changes contains the secrets of tokens.
	Data string
	// Known are secrets that the agent received in another way, such as its configuration.
	Known []string
}

// Enabled reports whether agents are checked.
func Enabled() bool { return os.Getenv(Dir) != "" }

// Settings returns the settings that an agent needs to be checked, for its configuration.
func Settings(audit string) map[string]any {
	return map[string]any{"log_level": "DEBUG", "audit": map[string]any{"enabled": true, "sink": map[string]any{"path": audit}}}
}

// Agent is a running agent.
type Agent struct {
	name       string
	files      Files
	log, audit int64 // sizes before the start
}

// Begin notes the state of the files before an agent starts. It returns nil if agents are not checked.
func Begin(name string, f Files) *Agent {
	if !Enabled() {
		return nil
	}
	return &Agent{name, f, size(f.Log), size(f.Audit)}
}

func size(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}

// End checks the files of an agent that has ended. killed means that it had no time to write the last lines.
func (a *Agent) End(killed bool) {
	if a == nil {
		return
	}
	log, logErr := tail(a.files.Log, a.log)
	audit, auditErr := tail(a.files.Audit, a.audit)
	result := check(log, audit, append(secrets(a.files.Data), a.files.Known...), killed)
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
	fmt.Fprintf(out, "%d %d %d %s: %s\n", result.changes, result.secrets, len(log)+len(audit), a.name, strings.ReplaceAll(result.problem, "\n", "\\n"))
}

func tail(path string, from int64) ([]byte, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) { // the agent has ended early
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if size(path) < from { // a test has removed it
		from = 0
	}
	if _, err := f.Seek(from, io.SeekStart); err != nil {
		return nil, err
	}
	return io.ReadAll(f)
}

// result is what was found out about an agent.
type result struct {
	changes int // requests in the audit log
	secrets int // secrets that were searched for
	problem string
}

// check compares the log of requests with the audit log, and searches both for secrets.
func check(log, audit []byte, secrets []string, killed bool) result {
	slices.Sort(secrets)
	secrets = slices.Compact(secrets)
	r := result{secrets: len(secrets)}
	for _, s := range secrets {
		for _, text := range [][]byte{log, audit} {
			if i := bytes.Index(text, []byte(s)); i >= 0 {
				r.problem = "a secret is in: " + string(line(text, i))
				return r
			}
		}
	}
	wanted, written := requested(log), audited(audit)
	r.changes = len(written)
	missing, extra := difference(wanted, written), difference(written, wanted)
	if killed {
		missing, extra = beforeEnd(missing, wanted), beforeEnd(extra, written)
	}
	switch {
	case !bytes.Contains(log, []byte("[DEBUG]")): // the test has chosen another level
	case len(missing) > 0:
		r.problem = fmt.Sprintf("%d requests are not in the audit log: %q", len(missing), missing[:min(5, len(missing))])
	case len(extra) > 0:
		r.problem = fmt.Sprintf("%d lines of the audit log have no request: %q", len(extra), extra[:min(5, len(extra))])
	}
	return r
}

// line returns the line of text around a position.
func line(text []byte, at int) []byte {
	begin := bytes.LastIndexByte(text[:at], '\n') + 1
	if end := bytes.IndexByte(text[at:], '\n'); end >= 0 {
		return text[begin : at+end]
	}
	return text[begin:]
}

// difference returns the elements of a that b does not contain as often, in their order.
func difference(a, b []request) (rest []request) {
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

// unfinished is the number of the last requests whose lines a killed agent may not have written.
const unfinished = 100

// beforeEnd returns the elements that are not among the last of all.
func beforeEnd(some, all []request) []request {
	last := all[max(0, len(all)-unfinished):]
	return slices.DeleteFunc(some, func(r request) bool { return slices.Contains(last, r) })
}

var finished = lazyregexp.New(`: request finished: .*?method=(\S+) path=("[^\n]*?"|\S+) from=(\S+) status=(\d+)(.*)`)

// request is a request in one of the logs. The key is the same in both: sender, method and status.
type request struct{ key, text string }

// requested returns the requests in an agent's log that may change something. Paths with two slashes are redirected first.
func requested(log []byte) (all []request) {
	for _, m := range finished().FindAllSubmatch(log, -1) {
		method := string(m[1])
		if readonly.IsSafeRequest(method, strings.Trim(string(m[2]), `"`)) || string(m[4]) == "307" || bytes.Contains(m[5], []byte("Invalid URL path")) {
			continue
		}
		all = append(all, request{fmt.Sprintf("%s %s %s", m[3], method, m[4]), string(m[0])})
	}
	return all
}

// audited returns the requests in an audit log.
func audited(text []byte) (all []request) {
	for l := range bytes.Lines(text) {
		var entry struct {
			From, Method string
			Status       int
		}
		if json.Unmarshal(l, &entry) != nil {
			continue // the last line of a killed agent
		}
		all = append(all, request{fmt.Sprintf("%s %s %d", entry.From, entry.Method, entry.Status), string(l)})
	}
	return all
}

// A token in the log of changes begins with its accessor and its secret, encoded as in package acl.
const (
	uuidLength = 36
	beforeUUID = "\xd9\x24" // a text of 36 bytes
	accessor   = "\xa1a" + beforeUUID
	secret     = "\xa1s" + beforeUUID
	tokenBytes = len(accessor) + uuidLength + len(secret) + uuidLength
)

// tokens returns the secrets of the tokens in encoded data.
func tokens(data []byte) (all []string) {
	for {
		i := bytes.Index(data, []byte(accessor))
		if i < 0 || len(data) < i+tokenBytes {
			return all
		}
		next := data[i+len(accessor)+uuidLength:]
		if text, ok := bytes.CutPrefix(next, []byte(secret)); ok {
			all = append(all, string(text[:uuidLength]))
		}
		data = next
	}
}

// secrets returns the secrets of tokens in a data directory.
func secrets(data string) (all []string) {
	_ = filepath.WalkDir(data, func(path string, e fs.DirEntry, err error) error { // an agent without data has no directory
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
			part, err := in.Peek(1 << 20)
			all = append(all, tokens(part)...)
			if err != nil {
				return nil
			}
			_, _ = in.Discard(len(part) - tokenBytes) // a token may begin at the end of the part
		}
	})
	return all
}
