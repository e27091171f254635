package load

import (
	"encoding/binary"
	"fmt"
	"net"
	"strings"
	"time"
)

// Types of DNS questions. Source: RFC 1035, RFC 2782.
const (
	TypeA   = 1
	TypeSRV = 33
)

// dnsSession sends questions over one UDP socket. If no answer arrives within a second, that is a problem, and the
// session is closed.
type dnsSession struct {
	nc      net.Conn
	answers uint16 // expected number of records
	id      uint16
	buf     [4096]byte
}

// DialDNS returns the dialer of a loop over UDP that expects the given number of records in each answer.
func DialDNS(answers int) Dialer {
	return func(address string, _ time.Time) (Session, error) {
		nc, err := net.Dial("udp", address)
		if err != nil {
			return nil, err
		}
		return &dnsSession{nc: nc, answers: uint16(answers)}, nil
	}
}

func (d *dnsSession) Close() { d.nc.Close() }

func (d *dnsSession) Try(request []byte) (problem string, closed bool) {
	d.id++
	binary.BigEndian.PutUint16(request, d.id)
	if err := d.nc.SetReadDeadline(time.Now().Add(time.Second)); err != nil {
		return err.Error(), true
	}
	if _, err := d.nc.Write(request); err != nil {
		return err.Error(), true
	}
	n, err := d.nc.Read(d.buf[:])
	if err != nil {
		return err.Error(), true
	}
	return d.checkAnswer(d.buf[:n]), false
}

// checkAnswer returns the problem of an answer, or "". An answer must belong to the question and
// have the expected number of records, and be neither truncated nor an error. Source:
// RFC 1035, section 4.1.1.
func (d *dnsSession) checkAnswer(m []byte) string {
	const response, truncated, rcode = 0x8000, 0x0200, 0x000f
	if len(m) < 12 {
		return fmt.Sprintf("response too short (%d bytes)", len(m))
	}
	flags := binary.BigEndian.Uint16(m[2:])
	switch got := binary.BigEndian.Uint16(m[6:]); {
	case binary.BigEndian.Uint16(m) != d.id || flags&response == 0:
		return "response does not match the query"
	case flags&rcode != 0:
		return fmt.Sprintf("response code %d", flags&rcode)
	case flags&truncated != 0:
		return "truncated response"
	case got != d.answers:
		return fmt.Sprintf("%d records, want %d", got, d.answers)
	}
	return ""
}

// NewDNSQuery returns a query for the instances of the service "web" with an EDNS size of 1,232 bytes, as resolvers
// send it. Source: RFC 1035, section 4; RFC 6891, section 6.1.
func NewDNSQuery(qtype uint16) []byte {
	m := []byte{0, 0, 0x01, 0x00, 0, 1, 0, 0, 0, 0, 0, 1}
	for label := range strings.SplitSeq("web.service.consul", ".") {
		m = append(m, byte(len(label)))
		m = append(m, label...)
	}
	m = append(m, 0)
	m = binary.BigEndian.AppendUint16(m, qtype)
	m = append(m, 0, 1)
	return append(m, 0, 0, 41, 1232>>8, 1232&0xff, 0, 0, 0, 0, 0, 0)
}
