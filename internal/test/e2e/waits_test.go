package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
)

// Intervals between attempts. Starting a process takes more CPU time than a request.
const (
	requestPollInterval = 25 * time.Millisecond
	logPollInterval     = 25 * time.Millisecond
	commandPollInterval = 150 * time.Millisecond
)

// poll calls try until it returns nil, and fails the script after waitTimeout.
func poll(ts *testscript.TestScript, what string, interval time.Duration, try func() error) {
	deadline := time.After(waitTimeout)
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		err := try()
		if err == nil {
			return
		}
		select {
		case <-deadline:
			ts.Fatalf("%s: not within %v: %v%s", what, waitTimeout, err, logTails(ts))
		case <-tick.C:
		}
	}
}

func cmdReady(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, neg, args, 1, "ready ADDRESS...")
	for _, address := range args {
		url := "http://" + address + ":8500/v1/kv/e2e/ready"
		poll(ts, "ready "+address, requestPollInterval, func() error {
			status, _, body, err := sendRequest(http.MethodPut, url, "x")
			if err == nil && (status != http.StatusOK || strings.TrimSpace(body) != "true") {
				err = fmt.Errorf("status %d: %s", status, body)
			}
			return err
		})
	}
}

// cmdRoles waits until every server names the same leader, and sets variables for the leader and the
// followers.
func cmdRoles(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, neg, args, 1, "roles NAME=ADDRESS...")
	leader := ""
	poll(ts, "roles "+strings.Join(args, " "), requestPollInterval, func() (err error) {
		leader, err = agreedLeader(args)
		return err
	})
	followers := 0
	for _, server := range args {
		name, address, _ := strings.Cut(server, "=")
		role := "LEADER"
		if address != leader {
			followers++
			role = "FOLLOWER" + strconv.Itoa(followers)
		}
		ts.Setenv(role, name)
		ts.Setenv(role+"_AT", address)
	}
}

// agreedLeader returns the leader's address. All servers must report the same leader, which must be one of them.
func agreedLeader(servers []string) (leader string, err error) {
	var addresses []string
	for _, server := range servers {
		_, address, _ := strings.Cut(server, "=")
		addresses = append(addresses, address)
		_, _, body, err := sendRequest(http.MethodGet, "http://"+address+":8500/v1/status/leader", "")
		if err != nil {
			return "", err
		}
		named, _, _ := strings.Cut(strings.Trim(body, "\"\n"), ":")
		if leader != "" && named != leader {
			return "", fmt.Errorf("%s names %q, another server %q", address, named, leader)
		}
		leader = named
	}
	if !slices.Contains(addresses, leader) {
		return "", fmt.Errorf("the leader %q is none of them", leader)
	}
	return leader, nil
}

func cmdEventually(ts *testscript.TestScript, neg bool, args []string) {
	var (
		match *regexp.Regexp
		log   string
		err   error
	)
	switch {
	case len(args) > 2 && args[0] == "-out":
		match, err = regexp.Compile("(?m)" + args[1])
		args = args[2:]
	case len(args) > 3 && args[0] == "-log":
		log = args[1] + ".log"
		match, err = regexp.Compile("(?m)" + args[2])
		args = args[3:]
	}
	ts.Check(err)
	checkUsage(ts, neg, args, 1, "eventually [-out REGEXP | -log NAME REGEXP] COMMAND ARGS...")
	try, interval := commandAttempt(ts, args), commandPollInterval
	switch args[0] {
	case "http":
		try, interval = httpAttempt(args[1:]), requestPollInterval
	case "dns":
		try, interval = dnsAttempt(args[1:]), requestPollInterval
	case "xds":
		try, interval = xdsAttempt(args[1:]), requestPollInterval
	}
	out := ""
	poll(ts, "eventually "+strings.Join(args, " "), interval, func() (err error) {
		out, err = try()
		searched := out
		if log != "" {
			searched = ts.ReadFile(log)
		}
		if err == nil && match != nil && !match.MatchString(searched) {
			err = fmt.Errorf("output does not match %q", match)
		}
		if err != nil {
			err = fmt.Errorf("%w\n%s", err, out)
		}
		return err
	})
	_, err = ts.Stdout().Write([]byte(out))
	ts.Check(err)
}

// commandAttempt returns a function that runs a ctl command as exec does.
func commandAttempt(ts *testscript.TestScript, args []string) func() (string, error) {
	return func() (string, error) {
		err := ts.Exec(ts.Getenv("CTL"), args...)
		out := ts.ReadFile("stdout")
		if err != nil {
			out += ts.ReadFile("stderr")
		}
		return out, err
	}
}

// httpAttempt returns a function that sends a request and fails if the status is 400 or above.
func httpAttempt(args []string) func() (string, error) {
	return func() (string, error) {
		if len(args) < 2 {
			return "", errors.New("usage: eventually http METHOD URL [BODY]")
		}
		status, header, body, err := sendRequest(args[0], args[1], strings.Join(args[2:], " "))
		if err == nil && status >= http.StatusBadRequest {
			err = fmt.Errorf("status %d", status)
		}
		return formatResponse(status, header, body), err
	}
}

// clockKey is the script value key for the time of `clock start`.
type clockKey struct{}

func cmdClock(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, neg, args, 1, "clock start, or clock LIMIT WHAT...")
	since := ts.Value(clockKey{}).(*time.Time)
	if args[0] == "start" {
		*since = time.Now()
		return
	}
	limit, err := time.ParseDuration(args[0])
	ts.Check(err)
	took := time.Since(*since).Round(time.Millisecond)
	ts.Logf("[%s: %v]", strings.Join(args[1:], " "), took)
	if took > limit {
		ts.Fatalf("%s took %v, more than %v", strings.Join(args[1:], " "), took, limit)
	}
}
