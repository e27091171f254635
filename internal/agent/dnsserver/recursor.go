package dnsserver

import (
	"bytes"
	"context"
	crand "crypto/rand"
	"encoding/binary"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/miekg/dns"

	"github.com/ctl-sh/ctl/internal/agent/cache"
	"github.com/ctl-sh/ctl/internal/agent/dnsserver/dnswire"
)

// maxSameQuestion is the maximum number of concurrent identical queries to the recursors. More
// indicate a loop: a recursor forwards our queries back to us.
const maxSameQuestion = 16

// inFlight counts the pending queries to the recursors.
type inFlight struct {
	mu    sync.Mutex
	count map[string]int
}

func (f *inFlight) enter(question string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.count[question] >= maxSameQuestion {
		return false
	}
	f.count[question]++
	return true
}

func (f *inFlight) leave(question string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.count[question]--; f.count[question] <= 0 {
		delete(f.count, question)
	}
}

var (
	errLoop     = errors.New("the recursors forward our queries back to us")
	errNoAnswer = errors.New("no recursor answered")
)

// recurse forwards a query for another zone to the recursors.
func (x *exchange) recurse() error {
	x.zone = nil
	x.fail(dns.RcodeRefused)
	x.msg.Authoritative = false
	if len(x.rules.Recursors) == 0 {
		return nil
	}
	if !x.opts.Wait {
		return cache.ErrNotCached
	}
	answer, err := x.askRecursors(x.req.Forwarded(), x.via, x.limit())
	if err != nil {
		x.server.log.Debug("could not forward a DNS query", "error", err)
		x.msg.Rcode = dns.RcodeServerFailure
		return nil
	}
	dnswire.Relayed(answer, x.req.ID)
	x.relay = answer
	return nil
}

// askRecursors returns the first useful response: after SERVFAIL and REFUSED it tries the next
// recursor. A response longer than limit is truncated to its question section, with TC set.
func (x *exchange) askRecursors(query []byte, via transport, limit int) ([]byte, error) {
	question := dnswire.SameQuestion(query)
	if !x.server.flights.enter(question) {
		return nil, errLoop
	}
	defer x.server.flights.leave(question)
	list := x.rules.Recursors
	err := errNoAnswer
	start := 0
	if x.rules.RandomRecursors {
		start = x.random.IntN(len(list))
	}
	for i := range list {
		at := list[(start+i)%len(list)]
		var answer []byte
		if answer, err = x.ask(at, query, via); err != nil {
			continue
		}
		if code := answer[3] & 0xf; code == dns.RcodeServerFailure || code == dns.RcodeRefused {
			err = errNoAnswer
			continue
		}
		if len(answer) > limit {
			answer = dnswire.Truncate(answer)
		}
		return answer, nil
	}
	return nil, err
}

// ask queries one recursor. Neither the id of the query nor its source port can be predicted: the
// system selects the port of a new socket.
func (x *exchange) ask(at string, query []byte, via transport) ([]byte, error) {
	ctx, cancel := context.WithTimeout(x.ctx, x.rules.RecursorTimeout)
	defer cancel()
	network := "udp"
	if via == overTCP {
		network = "tcp"
	}
	conn, err := x.server.dial(ctx, network, at)
	if err != nil {
		return nil, err
	}
	defer conn.Close() // the response has been read or is not needed
	// This also ends the read below if ctx is cancelled before its deadline.
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	crand.Read(query[:2]) // cannot fail
	if via == overTCP {
		framed := binary.BigEndian.AppendUint16(nil, uint16(len(query))) //nolint:gosec // a question
		if _, err := conn.Write(append(framed, query...)); err != nil {
			return nil, err
		}
		answer, err := readFramed(conn)
		if err == nil && !dnswire.IsResponse(answer, query) {
			err = errNoAnswer
		}
		return answer, err
	}
	if _, err := conn.Write(query); err != nil {
		return nil, err
	}
	buffer := make([]byte, maxTCPBytes)
	for {
		n, err := conn.Read(buffer)
		if err != nil {
			return nil, err
		}
		if dnswire.IsResponse(buffer[:n], query) { // any other packet may be forged
			return bytes.Clone(buffer[:n]), nil
		}
	}
}

func readFramed(r io.Reader) ([]byte, error) {
	var size [2]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return nil, err
	}
	msg := make([]byte, binary.BigEndian.Uint16(size[:]))
	_, err := io.ReadFull(r, msg)
	return msg, err
}

// maxRecursed is the maximum number of records from recursors in a response to a client without
// EDNS.
const maxRecursed = 5

// resolveElsewhere adds the addresses of a name in another zone, with the name owner. If no
// recursor answers, it adds none.
func (x *exchange) resolveElsewhere(owner dnswire.Name, host string, ttl uint32, to *[]dnswire.Record, of int32) error {
	if len(x.rules.Recursors) == 0 {
		return nil
	}
	if !x.opts.Wait {
		return cache.ErrNotCached
	}
	var q dns.Msg
	q.SetQuestion(dns.Fqdn(host), dns.TypeA)
	query, err := q.Pack()
	if err != nil {
		return nil //nolint:nilerr // an invalid name has no address
	}
	raw, err := x.askRecursors(query, overUDP, maxTCPBytes)
	var answer dns.Msg
	if err != nil || answer.Unpack(raw) != nil {
		return nil //nolint:nilerr // as documented above
	}
	m := &x.msg
	owners := map[string]dnswire.Name{dns.CanonicalName(host): owner}
	for i, rr := range answer.Answer {
		if i == maxRecursed && !x.req.EDNS {
			break
		}
		from, ok := owners[dns.CanonicalName(rr.Header().Name)]
		if !ok {
			continue
		}
		r := dnswire.Record{Owner: from, Target: dnswire.Root, Type: rr.Header().Rrtype, TTL: ttl, Of: of}
		switch rr := rr.(type) {
		case *dns.A:
			r.IP = ipOf(rr.A)
		case *dns.AAAA:
			r.IP = ipOf(rr.AAAA)
		case *dns.CNAME:
			name := dns.CanonicalName(rr.Target)
			if r.Target, ok = owners[name]; !ok {
				if r.Target, ok = m.AddName(rr.Target, dnswire.Root); !ok {
					continue
				}
				owners[name] = r.Target
			}
		default:
			continue
		}
		*to = append(*to, r)
	}
	return nil
}
