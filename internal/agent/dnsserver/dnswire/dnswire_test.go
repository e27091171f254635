package dnswire

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"testing"

	"github.com/miekg/dns"
)

var zone = []byte("\x06consul")

// packWithMessage answers a query for instances of a service with a Message, as package dnsserver does.
func packWithMessage(m *Message, query []byte, ips []netip.Addr) []byte {
	q, ok := ParseQuery(query)
	if !ok {
		return nil
	}
	m.Reset()
	m.Authoritative = true
	m.Zone = m.AddLabels(zone, Root)
	m.Question = m.AddLabels(q.Name[:len(q.Name)-len(zone)-1], m.Zone)
	dc, _ := m.AddName("dc1", m.Zone)
	nodes, _ := m.AddName("node", dc)
	for i, ip := range ips {
		if q.Type == dns.TypeA {
			m.Answer = append(m.Answer, Record{Owner: m.Question, Type: dns.TypeA, TTL: 5, IP: ip})
			continue
		}
		target, _ := m.AddName(nodeNames[i], nodes)
		m.Answer = append(m.Answer, Record{Owner: m.Question, Target: target, Type: dns.TypeSRV, TTL: 5, Port: 80, Weight: 1})
		m.Additional = append(m.Additional, Record{Owner: target, Type: dns.TypeA, TTL: 5, IP: ip, AnswerIndex: int32(i)})
	}
	return m.Pack(&q, 512)
}

// packWithLibrary gives the same answer with package dns.
func packWithLibrary(buffer, query []byte, ips []net.IP) ([]byte, error) {
	var q, m dns.Msg
	if err := q.Unpack(query); err != nil {
		return nil, err
	}
	m.SetReply(&q)
	m.Authoritative, m.Compress = true, true
	name := q.Question[0].Name
	for i, ip := range ips {
		if q.Question[0].Qtype == dns.TypeA {
			m.Answer = append(m.Answer, &dns.A{Hdr: dns.RR_Header{Name: name, Rrtype: dns.TypeA, Class: dns.ClassINET, Ttl: 5}, A: ip})
			continue
		}
		target := nodeNames[i] + ".node.dc1.consul."
		m.Answer = append(m.Answer, &dns.SRV{
			Hdr:      dns.RR_Header{Name: name, Rrtype: dns.TypeSRV, Class: dns.ClassINET, Ttl: 5},
			Priority: 1, Weight: 1, Port: 80, Target: target,
		})
		m.Extra = append(m.Extra, &dns.A{Hdr: dns.RR_Header{Name: target, Rrtype: dns.TypeA, Class: dns.ClassINET, Ttl: 5}, A: ip})
	}
	if opt := q.IsEdns0(); opt != nil {
		m.SetEdns0(opt.UDPSize(), opt.Do())
	}
	return m.PackBuffer(buffer)
}

var nodeNames = func() (list []string) {
	for i := range 8 {
		list = append(list, fmt.Sprintf("node-%d", i))
	}
	return list
}()

func testAddresses(n int) (addrs []netip.Addr, library []net.IP) {
	for i := range n {
		ip := netip.AddrFrom4([4]byte{10, 0, 0, byte(i)})
		addrs, library = append(addrs, ip), append(library, ip.AsSlice())
	}
	return addrs, library
}

func packQuery(t testing.TB, qtype uint16, edns bool) []byte {
	t.Helper()
	var q dns.Msg
	q.SetQuestion("Web.service.consul.", qtype)
	if edns {
		q.SetEdns0(1232, true)
	}
	raw, err := q.Pack()
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// TestPackEqualsLibrary compares responses byte by byte with package dns, compression pointers included.
func TestPackEqualsLibrary(t *testing.T) {
	m := &Message{}
	for _, qtype := range []uint16{dns.TypeA, dns.TypeSRV} {
		for n := range 6 {
			for _, edns := range []bool{false, true} {
				raw := packQuery(t, qtype, edns)
				addrs, library := testAddresses(n)
				want, err := packWithLibrary(nil, raw, library)
				if err != nil {
					t.Fatal(err)
				}
				if got := packWithMessage(m, raw, addrs); !bytes.Equal(got, want) {
					t.Errorf("%s, %d instances, EDNS %v:\ngot  %x\nwant %x", dns.TypeToString[qtype], n, edns, got, want)
				}
			}
		}
	}
}

func TestForwardedEqualsQuery(t *testing.T) {
	for _, edns := range []bool{false, true} {
		raw := packQuery(t, dns.TypeA, edns)
		q, ok := ParseQuery(raw)
		if got := q.PackForRecursor(); !ok || !bytes.Equal(got[2:], raw[2:]) {
			t.Errorf("EDNS %v: got %x, want %x after the id", edns, got, raw)
		}
	}
}

func TestInvalidNames(t *testing.T) {
	m := &Message{}
	m.Reset()
	long := ""
	for range 3 {
		long += string(bytes.Repeat([]byte("x"), 63)) + "."
	}
	suffix, ok := m.AddName(long, Root)
	if !ok {
		t.Fatalf("AddName refused a name of %d bytes", len(long))
	}
	for name, text := range map[string]string{
		"empty": "", "empty label": "a..b", "label of 64 bytes": string(bytes.Repeat([]byte("x"), 64)), "256 bytes with the suffix": string(bytes.Repeat([]byte("x"), 62)),
	} {
		if _, ok := m.AddName(text, suffix); ok {
			t.Errorf("%s: AddName accepted %q", name, text)
		}
	}
	if _, ok := m.AddName(string(bytes.Repeat([]byte("x"), 61)), suffix); !ok {
		t.Error("AddName refused a name of 255 bytes")
	}
}

// BenchmarkPack answers a query: it parses the query and packs three addresses or instances.
func BenchmarkPack(b *testing.B) {
	addrs, library := testAddresses(3)
	for _, qtype := range []uint16{dns.TypeA, dns.TypeSRV} {
		raw := packQuery(b, qtype, true)
		b.Run(dns.TypeToString[qtype]+"/by=dnswire", func(b *testing.B) {
			m := &Message{}
			b.ReportAllocs()
			for b.Loop() {
				packWithMessage(m, raw, addrs)
			}
		})
		b.Run(dns.TypeToString[qtype]+"/by=library", func(b *testing.B) {
			buffer := make([]byte, 4096)
			b.ReportAllocs()
			for b.Loop() {
				if _, err := packWithLibrary(buffer, raw, library); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
