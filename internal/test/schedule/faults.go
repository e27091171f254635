package schedule

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/ctl-sh/ctl/internal/test/workload"
)

// injector injects the faults of a schedule into the servers and their network. Several
// faults may last at the same time.
type injector struct {
	ctx     context.Context // of the schedule
	cluster *group
	agents  *supervisor
	probe   *prober
	quorum  *quorum
	clients *clients
	network Network
	record  *recorder
	rand    *rand.Rand // of damages
	// active is held by each active fault with weight 1, and by suspend completely.
	active *semaphore.Weighted
}

// maxActive is the weight of suspend. No schedule has so many faults.
const maxActive = 1 << 10

// suspend waits until no fault is active, and blocks new faults until resume.
func (in *injector) suspend() (resume func(), err error) {
	if err := in.active.Acquire(in.ctx, maxActive); err != nil {
		return nil, err
	}
	return func() { in.active.Release(maxActive) }, nil
}

// inject begins a fault, waits, and ends it.
func (in *injector) inject(st Step) error {
	if err := in.active.Acquire(in.ctx, 1); err != nil {
		return err
	}
	defer in.active.Release(1)
	if st.Kind == DamageFile {
		return in.damageFile(st)
	}
	end, _, err := in.begin(st)
	if err != nil {
		return err
	}
	time.Sleep(st.Hold)
	return end()
}

// begin begins a fault, and returns a function that ends it and the affected servers.
func (in *injector) begin(st Step) (end func() error, on []*Server, err error) {
	running := in.cluster.running()
	if len(running) == 0 {
		return nil, nil, errNoRoom
	}
	one := running[st.Pick%len(running)]
	leader := in.probe.leader()
	if leader == nil {
		leader = one
	}
	switch st.Kind {
	case KillOne:
		on = []*Server{one}
	case KillLeader:
		on = []*Server{leader}
	case KillMajority:
		on = []*Server{leader}
		for _, s := range running {
			if s != leader && len(on) <= len(running)/2 {
				on = append(on, s)
			}
		}
	case KillAll:
		on = running
	case CutLeader:
		return in.links([]*Server{leader}, func(c *Condition) { c.Cut = true }), []*Server{leader}, nil
	case CutOne:
		return in.links([]*Server{one}, func(c *Condition) { c.Cut = true }), []*Server{one}, nil
	case CutInHalves:
		half := running[:len(running)/2]
		return in.links(half, func(c *Condition) { c.Cut = true }), half, nil
	case CutOneWay:
		return in.oneWay(one, st.Variant%2 == 0), []*Server{one}, nil
	case Pause:
		return func() error { return in.cluster.Resume(one) }, []*Server{one}, in.cluster.Pause(one)
	case FillDisk:
		f, ok := in.cluster.Cluster.(Filler)
		if !ok {
			return nil, nil, errors.ErrUnsupported
		}
		const most = 4 << 20 // the size of a few log files
		return func() error { return f.Free(one) }, []*Server{one}, f.Fill(one, int64(st.Variant)*most>>16)
	case RefuseDials:
		return in.links([]*Server{one}, func(c *Condition) { c.Refused = true }), []*Server{one}, nil
	case SlowLinks:
		on := some(running, one, st.Variant)
		delay := time.Duration(5+st.Variant%200) * time.Millisecond
		return in.links(on, func(c *Condition) { c.Delay, c.Jitter = delay, delay }), on, nil
	case LossyLinks:
		on := some(running, one, st.Variant)
		return in.links(on, func(c *Condition) { c.Loss = 0.02 + float64(st.Variant%20)/100 }), on, nil
	case WildMessage:
		return func() error { return nil }, nil, in.wildMessage(one, st.Variant)
	default:
		return nil, nil, fmt.Errorf("unknown fault %q", st.Kind)
	}
	return func() error { return in.restart(on, st.Variant/5, st.Apart) }, on, in.kill(st, on)
}

// some returns one server or all, depending on the variant.
func some(running []*Server, one *Server, variant int) []*Server {
	if variant%3 == 0 {
		return running
	}
	return []*Server{one}
}

// kill kills servers. Odd variants do so at the moment at which a write is acknowledged.
func (in *injector) kill(st Step, on []*Server) (err error) {
	kill := func() {
		err = in.agents.exclusively(func() error {
			in.record.logf("kill %s", names(on))
			return in.cluster.Kill(on...)
		})
	}
	if st.Variant%2 == 0 {
		kill()
		return err
	}
	in.clients.atAck(in.ctx, on[0], kill)
	return err
}

// restart starts killed servers in their order, beginning with the given one, with a
// pause between two starts.
func (in *injector) restart(list []*Server, first int, pause time.Duration) error {
	for n := range list {
		if n > 0 {
			time.Sleep(pause)
		}
		if err := in.agents.restartKilled(list[(n+first)%len(list)]); err != nil {
			return err
		}
	}
	return nil
}

// links disturbs the links between some servers and all others, in both directions, and
// returns a function that restores them.
func (in *injector) links(some []*Server, change func(*Condition)) func() error {
	var links []Link
	inside := addrs(some)
	outside := slices.DeleteFunc(addrs(in.cluster.servers()), func(a netip.Addr) bool { return slices.Contains(inside, a) })
	if len(outside) == 0 { // all servers: disturb the links between each two
		outside = inside
	}
	for _, a := range inside {
		for _, b := range outside {
			if a != b {
				links = append(links, Link{a, b}, Link{b, a})
			}
		}
	}
	return in.disturb(links, change)
}

// oneWay cuts the links from a server to all others, or those to it.
func (in *injector) oneWay(s *Server, out bool) func() error {
	var links []Link
	for _, other := range in.cluster.servers() {
		switch {
		case other == s:
		case out:
			links = append(links, Link{s.Addr, other.Addr})
		default:
			links = append(links, Link{other.Addr, s.Addr})
		}
	}
	return in.disturb(links, func(c *Condition) { c.Cut = true })
}

// disturb changes the conditions of links and returns a function that restores them.
func (in *injector) disturb(links []Link, change func(*Condition)) func() error {
	if err := in.network.Disturb(links, change); err != nil {
		in.record.violatef(promiseHarness, "%v", err)
	}
	return func() error { return in.network.Restore(links) }
}

// damageFile damages a file of a server, as long as a majority has its data.
func (in *injector) damageFile(st Step) error {
	if len(in.cluster.servers()) < 3 {
		return errNoRoom
	}
	s := in.agents.claim(st.Pick)
	defer in.agents.release(s)
	err := in.quorum.destroy(s, nil, func() error {
		if err := in.agents.kill(s); err != nil {
			return err
		}
		path, err := workload.RandomRaftFile(in.rand, in.cluster.Disk(s), st.Variant)
		if err != nil {
			return err
		}
		damage, err := workload.CorruptFile(in.rand, path)
		in.record.logf("%s: %s", s.Name, damage)
		return err
	})
	if err != nil {
		return errors.Join(err, in.agents.startAfter(0, s))
	}
	return in.agents.startAfter(st.Hold, s)
}

// wildMessage sends a message to the cluster port that no agent sends: a vote request or
// a heartbeat with an impossible term, an impossible length, or an HTTP request.
func (in *injector) wildMessage(s *Server, variant int) error {
	peers, ok := in.probe.peers(s)
	if !ok {
		return errNoRoom
	}
	from := peers[variant%len(peers)]
	const (
		raftConnection = "\x01"
		appendEntries  = "\x00"
		requestVote    = "\x01"
	)
	beyond := []uint64{math.MaxUint64 - 1, 1 << 40, 1 << 62}[variant%3]
	vote := pack(fields{
		{"ProtocolVersion", uint64(3)}, {"ID", from.ID}, {"Addr", from.Address}, {"Term", beyond}, {"Candidate", from.Address},
		{"LastLogIndex", uint64(1 << 32)}, {"LastLogTerm", uint64(1 << 32)}, {"LeadershipTransfer", true},
	})
	heartbeat := pack(fields{
		{"ProtocolVersion", uint64(3)}, {"ID", "unknown"}, {"Addr", "10.0.9.9:8300"}, {"Term", beyond}, {"Leader", "10.0.9.9:8300"},
		{"PrevLogEntry", uint64(0)}, {"PrevLogTerm", uint64(0)}, {"Entries", nil}, {"LeaderCommitIndex", uint64(0)},
	})
	message := [][]byte{
		append([]byte(raftConnection+requestVote), vote...),
		append([]byte(raftConnection+appendEntries), heartbeat...),
		[]byte(raftConnection + "\x07\xff\xff\xff\xff"),
		[]byte("GET / HTTP/1.1\r\n\r\n"),
	}[variant/3%4]
	ctx, cancel := context.WithTimeout(in.ctx, 5*time.Second)
	defer cancel()
	c, err := in.network.Dial(ctx, netip.AddrPortFrom(s.Addr, 8300).String())
	if err != nil {
		return err
	}
	defer c.Close()
	in.record.logf("%s receives a wild message (%d)", s.Name, variant%12)
	if _, err := c.Write(message); err != nil {
		return err
	}
	if err := c.SetReadDeadline(time.Now().Add(time.Second)); err != nil {
		return err
	}
	_, _ = c.Read(make([]byte, 1024)) // any answer is allowed; reading waits for it
	return nil
}

type fields []struct {
	name  string
	value any
}

// pack encodes a message of Raft's network protocol, which is a MessagePack map.
func pack(m fields) []byte {
	var b bytes.Buffer
	b.WriteByte(0x80 | byte(len(m)))
	text := func(s string) {
		b.WriteByte(0xda)
		_ = binary.Write(&b, binary.BigEndian, uint16(len(s))) // writing to a Buffer never fails
		b.WriteString(s)
	}
	for _, f := range m {
		text(f.name)
		switch v := f.value.(type) {
		case string:
			text(v)
		case uint64:
			b.WriteByte(0xcf)
			_ = binary.Write(&b, binary.BigEndian, v)
		case bool:
			b.WriteByte(0xc3) // true; no message has false
		default:
			b.WriteByte(0xc0)
		}
	}
	return b.Bytes()
}
