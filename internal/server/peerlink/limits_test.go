package peerlink

import (
	"bytes"
	"encoding/binary"
	"runtime"
	"slices"
	"strconv"
	"testing"

	"github.com/tinylib/msgp/msgp"

	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

func encodeMapEntry(name string, value []byte) []byte {
	return append(msgp.AppendString([]byte{0x81}, name), value...)
}

func encodeArray(n int, element ...byte) []byte {
	return append(msgp.AppendArrayHeader(nil, uint32(n)), bytes.Repeat(element, n)...)
}

func withLengthPrefix(body []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
}

func TestHostileStructuresCostLittle(t *testing.T) {
	const many, some = 1 << 20, 100_000
	service := func(name string, value []byte) []byte {
		return encodeMapEntry("s", encodeArray(1, encodeMapEntry(name, value)...))
	}
	for _, c := range []struct {
		name  string
		hello bool
		frame []byte
	}{
		{"keys", false, withLengthPrefix(service("k", encodeArray(many, 0x80)))},
		{"removed keys", false, withLengthPrefix(service("r", encodeArray(many, 0x80)))},
		{"instances", false, withLengthPrefix(service("i", encodeArray(many, 0x80)))},
		{"names", false, withLengthPrefix(encodeMapEntry("n", encodeArray(many, 0xa0)))},
		{"servers", false, withLengthPrefix(encodeMapEntry("a", encodeArray(many, 0xa0)))},
		{"roots", false, withLengthPrefix(encodeMapEntry("f", encodeMapEntry("r", encodeArray(many, 0xa0))))},
		{"gateways", false, withLengthPrefix(encodeMapEntry("f", encodeMapEntry("g", encodeArray(many, 0x80))))},
		{"short lists of many services", false, withLengthPrefix(encodeMapEntry("s", encodeArray(1000, encodeMapEntry("k", encodeArray(1000, 0x80))...)))},
		{"tags of an instance", false, withLengthPrefix(service("i", encodeArray(1, encodeMapEntry("s", encodeMapEntry("t", encodeArray(many, 0xa0)))...)))},
		{"large map", false, withLengthPrefix(encodeMapEntry("?", slices.Concat(msgp.AppendMapHeader(nil, many), bytes.Repeat([]byte{0xa0}, 2*many))))},
		{"announced count", false, withLengthPrefix(encodeMapEntry("n", msgp.AppendArrayHeader(nil, 200_000)))},
		{"announced size", false, binary.BigEndian.AppendUint32(nil, maxMessageBytes)},
		{"gateways of a stranger", true, withLengthPrefix(encodeMapEntry("f", encodeMapEntry("g", encodeArray(some, 0x80))))},
		{"nesting of a stranger", true, withLengthPrefix(encodeMapEntry("?", append(bytes.Repeat([]byte{0x91}, 20), 0x80)))},
		{"announced count of a stranger", true, withLengthPrefix(encodeMapEntry("f", encodeMapEntry("g", msgp.AppendArrayHeader(nil, 1<<31))))},
	} {
		var before, after runtime.MemStats
		var err error
		runtime.ReadMemStats(&before)
		if c.hello {
			err = readGreeting(bytes.NewReader(c.frame), &Hello{})
		} else {
			err = readMessage(bytes.NewReader(c.frame), &Message{})
		}
		runtime.ReadMemStats(&after)
		if got, limit := int(after.TotalAlloc-before.TotalAlloc), 10*len(c.frame)+64<<10; err == nil || got > limit {
			t.Errorf("%s: allocated %d bytes, error %v; want at most %d and an error", c.name, got, err, limit)
		}
	}
}

func TestLimitsOfDecodedMessages(t *testing.T) {
	large := &Service{Name: "web", Listed: true}
	for i := range 150_000 {
		large.Keys = append(large.Keys, peering.Key{Node: "node-" + strconv.Itoa(i), ID: "web"})
	}
	half := &Service{Put: slices.Repeat([]msgp.Raw{{0x80}}, maxInstances/2+1)}
	for _, c := range []struct {
		name    string
		message Message
		valid   bool
	}{
		{"keys of a large service", Message{Services: []*Service{large}}, true},
		{"too many instances", Message{Services: []*Service{half, half}}, false},
		{"large description", Message{From: &peering.Cluster{Datacenter: string(make([]byte, 1<<20))}}, false},
	} {
		body, err := codec.Encode(&c.message)
		if err != nil {
			t.Fatal(err)
		}
		if err := readMessage(bytes.NewReader(withLengthPrefix(body)), &Message{}); (err == nil) != c.valid {
			t.Errorf("%s: error %v, want valid: %t", c.name, err, c.valid)
		}
	}
}
