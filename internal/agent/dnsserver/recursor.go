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

// maxIdenticalQueries is the maximum number of concurrent identical queries to the recursors. More
// indicate a loop: a recursor forwards our queries back to us.
const maxIdenticalQueries = 16

// inFlightQueries counts the pending queries to the recursors.
type inFlightQueries struct {
	mu    sync.Mutex
	count map[string]int
}

func (f *inFlightQueries) tryAcquire(question string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.count[question] >= maxIdenticalQueries {
		return false
	}
	f.count[question]++
	return true
}

func (f *inFlightQueries) release(question string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.count[question]--; f.count[question] <= 0 {
		delete(f.count, question)
	}
}

var (
	errLoop               = errors.New("forwarding loop: the recursors send queries back to this agent")
	errNoRecursorResponse = errors.New("no recursor responded")
)

// forwardToRecursors forwards a query for another zone.
func (x *exchange) forwardToRecursors() error {
	x.zone = nil
	x.setRcodeAndClearRecords(dns.RcodeRefused)
	x.msg.Authoritative = false
	if len(x.settings.Recursors) == 0 {
		return nil
	}
	if !x.opts.Wait {
		return cache.ErrNotCached
	}
	resp, err := x.queryRecursors(x.req.PackForRecursor(), x.via, x.maxResponseBytes())
	if err != nil {
		x.server.log.Debug("failed to forward DNS query", "error", err)
		x.msg.Rcode = dns.RcodeServerFailure
		return nil
	}
	dnswire.RewriteForClient(resp, x.req.ID)
	x.recursorResponse = resp
	return nil
}

// queryRecursors returns the first useful response: after SERVFAIL and REFUSED it tries the next recursor. A response
// longer than maxBytes is truncated to its question section, with TC set.
func (x *exchange) queryRecursors(query []byte, via transport, maxBytes int) ([]byte, error) {
	question := dnswire.QuestionKey(query)
	if !x.server.inFlight.tryAcquire(question) {
		return nil, errLoop
	}
	defer x.server.inFlight.release(question)
	list := x.settings.Recursors
	err := errNoRecursorResponse
	start := 0
	if x.settings.RandomRecursors {
		start = x.random.IntN(len(list))
	}
	for i := range list {
		address := list[(start+i)%len(list)]
		var resp []byte
		if resp, err = x.queryRecursor(address, query, via); err != nil {
			continue
		}
		if code := resp[3] & 0xf; code == dns.RcodeServerFailure || code == dns.RcodeRefused {
			err = errNoRecursorResponse
			continue
		}
		if len(resp) > maxBytes {
			resp = dnswire.Truncate(resp)
		}
		return resp, nil
	}
	return nil, err
}

// queryRecursor queries one recursor. Neither the query ID nor the source port is predictable: the OS selects the port
// of a new socket.
func (x *exchange) queryRecursor(address string, query []byte, via transport) ([]byte, error) {
	ctx, cancel := context.WithTimeout(x.ctx, x.settings.RecursorTimeout)
	defer cancel()
	network := "udp"
	if via == overTCP {
		network = "tcp"
	}
	conn, err := x.server.dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	defer conn.Close() // the response has been read or is not needed
	// This also unblocks the read below if ctx is canceled before its deadline.
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	crand.Read(query[:2]) // cannot fail
	if via == overTCP {
		framed := binary.BigEndian.AppendUint16(nil, uint16(len(query)))
		if _, err := conn.Write(append(framed, query...)); err != nil {
			return nil, err
		}
		resp, err := readTCPMessage(conn)
		if err == nil && !dnswire.IsResponse(resp, query) {
			err = errNoRecursorResponse
		}
		return resp, err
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

func readTCPMessage(r io.Reader) ([]byte, error) {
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

// addAddressesFromRecursors adds the addresses of a name in another zone as records of owner. If no recursor responds,
// it adds none.
func (x *exchange) addAddressesFromRecursors(owner dnswire.Name, host string, ttl uint32, section *[]dnswire.Record, answerIndex int32) error {
	if len(x.settings.Recursors) == 0 {
		return nil
	}
	if !x.opts.Wait {
		return cache.ErrNotCached
	}
	var q dns.Msg
	q.SetQuestion(dns.Fqdn(host), dns.TypeA)
	query, err := q.Pack()
	if err != nil {
		return nil // an invalid name has no address
	}
	raw, err := x.queryRecursors(query, overUDP, maxTCPBytes)
	var resp dns.Msg
	if err != nil || resp.Unpack(raw) != nil {
		return nil
	}
	m := &x.msg
	owners := map[string]dnswire.Name{dns.CanonicalName(host): owner}
	for i, rr := range resp.Answer {
		if i == maxRecursed && !x.req.EDNS {
			break
		}
		from, ok := owners[dns.CanonicalName(rr.Header().Name)]
		if !ok {
			continue
		}
		r := dnswire.Record{Owner: from, Target: dnswire.Root, Type: rr.Header().Rrtype, TTL: ttl, AnswerIndex: answerIndex}
		switch rr := rr.(type) {
		case *dns.A:
			r.IP = toNetipAddr(rr.A)
		case *dns.AAAA:
			r.IP = toNetipAddr(rr.AAAA)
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
		*section = append(*section, r)
	}
	return nil
}
