package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"
	"github.com/rogpeppe/go-internal/testscript"
)

// listenersKey is the script value key for the script's listeners.
type listenersKey struct{}

type listeners struct {
	mu        sync.Mutex
	byAddress map[string]net.Listener
}

func (l *listeners) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, open := range l.byAddress {
		_ = open.Close() // the script has finished
	}
}

// cmdListen accepts connections on a port, as a service does for a TCP check.
func cmdListen(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, false, args, 1, "[!] listen ADDRESS:PORT")
	held := ts.Value(listenersKey{}).(*listeners)
	held.mu.Lock()
	defer held.mu.Unlock()
	open := held.byAddress[args[0]]
	if neg {
		if open == nil {
			ts.Fatalf("nothing listens on %s", args[0])
		}
		delete(held.byAddress, args[0])
		ts.Check(open.Close())
		return
	}
	if open != nil {
		ts.Fatalf("the script already listens on %s", args[0])
	}
	open, err := net.Listen("tcp", args[0])
	ts.Check(err)
	held.byAddress[args[0]] = open
	go func() { // exits when the listener is closed
		for {
			conn, err := open.Accept()
			if err != nil {
				return
			}
			_ = conn.Close() // a TCP check only connects
		}
	}()
}

func cmdDNS(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, neg, args, 3, "dns ADDRESS TYPE NAME")
	out, err := dnsAttempt(args)()
	ts.Check(err)
	_, err = io.WriteString(ts.Stdout(), out)
	ts.Check(err)
}

// dnsAttempt returns a function that queries an agent's DNS server and formats the response.
func dnsAttempt(args []string) func() (string, error) {
	return func() (string, error) {
		if len(args) != 3 {
			return "", errors.New("usage: dns ADDRESS TYPE NAME")
		}
		m, err := queryDNS(args[0], args[1], args[2])
		if err != nil {
			return "", err
		}
		var out strings.Builder
		fmt.Fprintln(&out, dns.RcodeToString[m.Rcode])
		for _, section := range [][]dns.RR{m.Answer, m.Extra} {
			for _, rr := range section {
				fmt.Fprintln(&out, strings.ReplaceAll(rr.String(), "\t", " "))
			}
		}
		return out.String(), nil
	}
}

// queryDNS sends one query over UDP, and retries over TCP if the response is truncated.
func queryDNS(address, qtype, name string) (*dns.Msg, error) {
	t, ok := dns.StringToType[qtype]
	if !ok {
		return nil, fmt.Errorf("unknown type %q", qtype)
	}
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	q := new(dns.Msg).SetQuestion(dns.Fqdn(name), t)
	at := net.JoinHostPort(address, "8600")
	m, _, err := (&dns.Client{Timeout: waitTimeout}).ExchangeContext(ctx, q, at)
	if err == nil && m.Truncated {
		m, _, err = (&dns.Client{Net: "tcp", Timeout: waitTimeout}).ExchangeContext(ctx, q, at)
	}
	return m, err
}

// cmdFound waits until the agents return the expected healthy instance of a service by DNS and HTTP.
func cmdFound(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, false, args, 3, "[!] found SERVICE PORT ADDRESS...")
	port, err := strconv.Atoi(args[1])
	ts.Check(err)
	for _, address := range args[2:] {
		poll(ts, fmt.Sprintf("found %s (not: %t) through %s", args[0], neg, address), requestPollInterval, func() error {
			return checkDiscovery(address, args[0], port, !neg)
		})
	}
}

// checkDiscovery returns an error unless DNS and HTTP both return exactly one healthy instance of a service, on port,
// or none if want is false.
func checkDiscovery(address, service string, port int, want bool) error {
	srv, err := queryDNS(address, "SRV", service+".service.consul")
	if err != nil {
		return err
	}
	a, err := queryDNS(address, "A", service+".service.consul")
	if err != nil {
		return err
	}
	status, _, body, err := sendRequest(http.MethodGet, "http://"+address+":8500/v1/health/service/"+service+"?passing", "")
	if err != nil {
		return err
	}
	var rows []struct{ Service struct{ Port int } }
	if err := json.Unmarshal([]byte(body), &rows); err != nil || status != http.StatusOK {
		return fmt.Errorf("status %d: %s: %w", status, body, err)
	}
	if !want {
		if srv.Rcode != dns.RcodeNameError || a.Rcode != dns.RcodeNameError || len(rows) != 0 {
			return fmt.Errorf("still there: SRV %v, A %v, HTTP %s", srv.Answer, a.Answer, body)
		}
		return nil
	}
	if len(srv.Answer) != 1 || len(a.Answer) != 1 || len(rows) != 1 || rows[0].Service.Port != port {
		return fmt.Errorf("SRV %v, A %v, HTTP %s", srv.Answer, a.Answer, body)
	}
	if r, ok := srv.Answer[0].(*dns.SRV); !ok || int(r.Port) != port {
		return fmt.Errorf("SRV %v, want port %d", srv.Answer[0], port)
	}
	return nil
}

// cmdQuiet waits until a server's Raft log has not grown for the given time.
func cmdQuiet(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, neg, args, 2, "quiet DURATION ADDRESS")
	span, err := time.ParseDuration(args[0])
	ts.Check(err)
	last, since := "", time.Now()
	poll(ts, "quiet "+strings.Join(args, " "), logPollInterval, func() error {
		index, err := lastLogIndex(args[1])
		if err != nil {
			return err
		}
		if index != last {
			last, since = index, time.Now()
		}
		if got := time.Since(since); got < span {
			return fmt.Errorf("entry %s is only %v old", index, got)
		}
		return nil
	})
}

func lastLogIndex(address string) (string, error) {
	_, _, body, err := sendRequest(http.MethodGet, "http://"+address+":8500/v1/agent/self", "")
	if err != nil {
		return "", err
	}
	var self struct {
		Stats struct {
			Raft map[string]string `json:"raft"`
		}
	}
	if err := json.Unmarshal([]byte(body), &self); err != nil {
		return "", err
	}
	index := self.Stats.Raft["last_log_index"]
	if index == "" {
		return "", fmt.Errorf("%s has no Raft log", address)
	}
	return index, nil
}
