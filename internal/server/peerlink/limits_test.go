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

func member(name string, value []byte) []byte {
	return append(msgp.AppendString([]byte{0x81}, name), value...)
}

func array(n int, element ...byte) []byte {
	return append(msgp.AppendArrayHeader(nil, uint32(n)), bytes.Repeat(element, n)...)
}

func framed(body []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
}

func TestHostileStructuresCostLittle(t *testing.T) {
	const many, some = 1 << 20, 100_000
	service := func(name string, value []byte) []byte { return member("s", array(1, member(name, value)...)) }
	for _, c := range []struct {
		name  string
		hello bool
		frame []byte
	}{
		{"keys", false, framed(service("k", array(many, 0x80)))},
		{"removed keys", false, framed(service("r", array(many, 0x80)))},
		{"instances", false, framed(service("i", array(many, 0x80)))},
		{"names", false, framed(member("n", array(many, 0xa0)))},
		{"servers", false, framed(member("a", array(many, 0xa0)))},
		{"roots", false, framed(member("f", member("r", array(many, 0xa0))))},
		{"gateways", false, framed(member("f", member("g", array(many, 0x80))))},
		{"short lists of many services", false, framed(member("s", array(1000, member("k", array(1000, 0x80))...)))},
		{"tags of an instance", false, framed(service("i", array(1, member("s", member("t", array(many, 0xa0)))...)))},
		{"large map", false, framed(member("?", slices.Concat(msgp.AppendMapHeader(nil, many), bytes.Repeat([]byte{0xa0}, 2*many))))},
		{"announced count", false, framed(member("n", msgp.AppendArrayHeader(nil, 200_000)))},
		{"announced size", false, binary.BigEndian.AppendUint32(nil, maxMessageBytes)},
		{"gateways of a stranger", true, framed(member("f", member("g", array(some, 0x80))))},
		{"nesting of a stranger", true, framed(member("?", append(bytes.Repeat([]byte{0x91}, 20), 0x80)))},
		{"announced count of a stranger", true, framed(member("f", member("g", msgp.AppendArrayHeader(nil, 1<<31))))},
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
		if err := readMessage(bytes.NewReader(framed(body)), &Message{}); (err == nil) != c.valid {
			t.Errorf("%s: error %v, want valid: %t", c.name, err, c.valid)
		}
	}
}
