package dnsserver

import (
	"bytes"
	"encoding/hex"
	"net/netip"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/agent/cache"
	"github.com/ctl-sh/ctl/internal/agent/dnsserver/dnswire"
)

// lookupKind is the kind of object that a name refers to.
type lookupKind uint8

const (
	kindNone lookupKind = iota
	kindService
	kindConnect
	kindVirtual
	kindIngress
	kindNode
	kindQuery
	kindAddr
)

// parsedName is the parsed form of a name in one of the server's zones.
type parsedName struct {
	kind lookupKind
	name string // name of the service, node or query; hex digits for kindAddr
	tag  string
	port string // name of a service's port; empty means the default port
	dc   string // empty means the local datacenter; NAME.peer is a peer cluster
}

func parseLookupKind(label []byte) lookupKind {
	switch string(label) {
	case "service":
		return kindService
	case "connect":
		return kindConnect
	case "virtual":
		return kindVirtual
	case "ingress":
		return kindIngress
	case "node":
		return kindNode
	case "query":
		return kindQuery
	case "addr":
		return kindAddr
	}
	return kindNone
}

// parseName parses the labels before the zone, which must be in lower case. In an SRV query, a label that begins with _
// needs no "service" after it. It returns false for names that cannot exist.
func parseName(labels [][]byte, isSRVQuery bool) (parsedName, bool) {
	for i := range slices.Backward(labels) {
		k := parseLookupKind(labels[i])
		parts := labels[:i]
		if k == kindNone && isSRVQuery && labels[i][0] == '_' {
			k, parts = kindService, labels[:i+1]
		}
		if k == kindNone || i > 0 && string(labels[i-1]) == "service" && startsWithPort(labels[i:]) {
			continue // a port can have the name of a kind
		}
		s := parsedName{kind: k}
		if !s.parseLocality(labels[i+1:]) || len(parts) == 0 {
			return parsedName{}, false
		}
		return s, s.parseNameAndTag(parts)
	}
	return parsedName{}, false
}

// startsWithPort reports whether the labels start with NAME.port.
func startsWithPort(labels [][]byte) bool { return len(labels) >= 2 && string(labels[1]) == "port" }

// parseLocality parses the labels between the kind and the zone.
func (s *parsedName) parseLocality(labels [][]byte) bool {
	if s.kind == kindService && startsWithPort(labels) {
		s.port, labels = string(labels[0]), labels[2:]
	}
	switch {
	case s.kind == kindAddr, len(labels) == 0: // the datacenter of an address does not matter
		return true
	case s.kind == kindVirtual && len(labels) == 1: // the name of a peer; there are none
		return false
	case len(labels) == 2 && (s.kind == kindService || s.kind == kindNode) && string(labels[1]) == "peer":
		s.dc = string(labels[0]) + cache.PeerSuffix
		return isValidDatacenter(labels[0])
	case len(labels) == 1, len(labels) == 2 && s.kind != kindQuery && string(labels[1]) == "dc":
		s.dc = string(labels[0])
		return isValidDatacenter(labels[0])
	}
	return false
}

func isValidDatacenter(label []byte) bool {
	for _, c := range label {
		if (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' && c != '_' {
			return false
		}
	}
	return true
}

// parseNameAndTag parses the labels before the kind.
func (s *parsedName) parseNameAndTag(parts [][]byte) bool {
	last := parts[len(parts)-1]
	pair := len(parts) == 2 && parts[0][0] == '_' && last[0] == '_'
	switch s.kind {
	case kindNode:
		s.name = joinLabels(parts)
	case kindAddr:
		s.name = string(parts[len(parts)-1])
		return len(parts) == 1
	case kindQuery:
		if pair { // as in RFC 2782; the protocol is ignored
			parts = [][]byte{parts[0][1:]}
		}
		s.name = joinLabels(parts)
	case kindService:
		if pair {
			s.name = string(parts[0][1:])
			if s.tag = string(last[1:]); s.tag == "tcp" {
				s.tag = ""
			}
			return s.name != ""
		}
		s.name, s.tag = string(last), joinLabels(parts[:len(parts)-1])
	default:
		s.name = string(last)
	}
	return s.name != ""
}

func joinLabels(parts [][]byte) string {
	if len(parts) == 1 {
		return string(parts[0])
	}
	return string(bytes.Join(parts, []byte{'.'}))
}

// parseHexAddress parses the address in a name of kindAddr.
func parseHexAddress(digits string) (netip.Addr, bool) {
	raw, err := hex.DecodeString(digits)
	if err != nil || len(raw) != 4 && len(raw) != 16 {
		return netip.Addr{}, false
	}
	ip, ok := netip.AddrFromSlice(raw)
	return ip, ok
}

// parseReverseAddress parses the address in the labels of a reverse name, without "arpa".
func parseReverseAddress(labels [][]byte) (netip.Addr, bool) {
	if len(labels) == 5 && string(labels[4]) == "in-addr" {
		var text []byte
		for i := 3; i >= 0; i-- {
			text = append(append(text, labels[i]...), '.')
		}
		ip, err := netip.ParseAddr(string(text[:len(text)-1]))
		return ip, err == nil && ip.Is4()
	}
	if len(labels) != 33 || string(labels[32]) != "ip6" {
		return netip.Addr{}, false
	}
	var digits strings.Builder
	for i := 31; i >= 0; i-- {
		if len(labels[i]) != 1 {
			return netip.Addr{}, false
		}
		digits.WriteByte(labels[i][0])
	}
	return parseHexAddress(digits.String())
}

// encodeZone returns a configured domain in wire format, in lower case, with the root.
func encodeZone(domain string) []byte {
	wire, ok := dnswire.AppendLabels(nil, strings.ToLower(domain))
	if !ok {
		return nil
	}
	return append(wire, 0)
}
