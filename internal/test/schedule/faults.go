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
	ctx     context.Context // the schedule's context
	cluster *serverGroup
	agents  *supervisor
	probe   *prober
	quorum  *quorumGuard
	clients *kvClients
	network Network
	record  *recorder
	rand    *rand.Rand // for file corruption
	// active is held by each active fault with weight 1, and exclusively by suspendFaults.
	active *semaphore.Weighted
}

// maxActive is the weight of suspendFaults. No schedule has this many faults.
const maxActive = 1 << 10

// suspendFaults waits until no fault is active, and blocks new faults until resume.
func (in *injector) suspendFaults() (resume func(), err error) {
	if err := in.active.Acquire(in.ctx, maxActive); err != nil {
		return nil, err
	}
	return func() { in.active.Release(maxActive) }, nil
}

// injectFault starts a fault, waits, and undoes it.
func (in *injector) injectFault(st Step) error {
	if err := in.active.Acquire(in.ctx, 1); err != nil {
		return err
	}
	defer in.active.Release(1)
	if st.Kind == CorruptFile {
		return in.corruptFile(st)
	}
	undo, _, err := in.startFault(st)
	if err != nil {
		return err
	}
	time.Sleep(st.Hold)
	return undo()
}

// startFault starts a fault, and returns a function that undoes it and the affected servers.
func (in *injector) startFault(st Step) (undo func() error, targets []*Server, err error) {
	running := in.cluster.runningServers()
	if len(running) == 0 {
		return nil, nil, errNotApplicable
	}
	one := running[st.Pick%len(running)]
	leader := in.probe.findLeader()
	if leader == nil {
		leader = one
	}
	switch st.Kind {
	case KillOne:
		targets = []*Server{one}
	case KillLeader:
		targets = []*Server{leader}
	case KillMajority:
		targets = []*Server{leader}
		voters := slices.DeleteFunc(in.cluster.voters(), func(s *Server) bool { return !in.cluster.IsRunning(s) })
		for _, s := range voters {
			if s != leader && len(targets) <= len(voters)/2 {
				targets = append(targets, s)
			}
		}
	case KillAll:
		targets = running
	case KillReplicas:
		if targets = in.cluster.replicas(); len(targets) == 0 {
			return nil, nil, errNotApplicable
		}
		if st.Variant/2%2 == 0 && !slices.Contains(targets, one) {
			targets = append(targets, one)
		}
	case CutLeaderWithReplicas:
		targets = append(slices.DeleteFunc(in.cluster.replicas(), func(s *Server) bool { return s == leader }), leader)
		return in.degradeServerLinks(targets, func(c *Condition) { c.Cut = true }), targets, nil
	case CutLeader:
		return in.degradeServerLinks([]*Server{leader}, func(c *Condition) { c.Cut = true }), []*Server{leader}, nil
	case CutOne:
		return in.degradeServerLinks([]*Server{one}, func(c *Condition) { c.Cut = true }), []*Server{one}, nil
	case CutInHalves:
		half := running[:len(running)/2]
		return in.degradeServerLinks(half, func(c *Condition) { c.Cut = true }), half, nil
	case CutOneWay:
		return in.cutOneWay(one, st.Variant%2 == 0), []*Server{one}, nil
	case Pause:
		return func() error { return in.cluster.Resume(one) }, []*Server{one}, in.cluster.Pause(one)
	case FillDisk:
		f, ok := in.cluster.Cluster.(DiskFiller)
		if !ok {
			return nil, nil, errors.ErrUnsupported
		}
		const maxFree = 4 << 20 // the size of a few log files
		return func() error { return f.FreeDisk(one) }, []*Server{one}, f.FillDisk(one, int64(st.Variant)*maxFree>>16)
	case RefuseDials:
		return in.degradeServerLinks([]*Server{one}, func(c *Condition) { c.Refused = true }), []*Server{one}, nil
	case SlowLinks:
		targets := oneOrAllServers(running, one, st.Variant)
		delay := time.Duration(5+st.Variant%200) * time.Millisecond
		return in.degradeServerLinks(targets, func(c *Condition) { c.Delay, c.Jitter = delay, delay }), targets, nil
	case LossyLinks:
		targets := oneOrAllServers(running, one, st.Variant)
		return in.degradeServerLinks(targets, func(c *Condition) { c.Loss = 0.02 + float64(st.Variant%20)/100 }), targets, nil
	case InvalidMessage:
		return func() error { return nil }, nil, in.sendInvalidMessage(one, st.Variant)
	default:
		return nil, nil, fmt.Errorf("unknown fault %q", st.Kind)
	}
	return func() error { return in.restartServers(targets, st.Variant/5, st.Apart) }, targets, in.killServers(st, targets)
}

// oneOrAllServers returns one server or all, depending on the variant.
func oneOrAllServers(running []*Server, one *Server, variant int) []*Server {
	if variant%3 == 0 {
		return running
	}
	return []*Server{one}
}

// killServers kills servers. Odd variants do so as soon as a write is acknowledged.
func (in *injector) killServers(st Step, targets []*Server) (err error) {
	kill := func() {
		err = in.agents.withLock(func() error {
			in.record.logf("kill %s", serverNames(targets))
			return in.cluster.Kill(targets...)
		})
	}
	if st.Variant%2 == 0 {
		kill()
		return err
	}
	in.clients.runAfterAck(in.ctx, targets[0], kill)
	return err
}

// restartServers starts killed servers in order, beginning at index first, with a delay between starts.
func (in *injector) restartServers(list []*Server, first int, delay time.Duration) error {
	for n := range list {
		if n > 0 {
			time.Sleep(delay)
		}
		if err := in.agents.restartKilled(list[(n+first)%len(list)]); err != nil {
			return err
		}
	}
	return nil
}

// degradeServerLinks degrades the links between the given servers and all others, in both directions, and returns a
// function that restores them.
func (in *injector) degradeServerLinks(servers []*Server, change func(*Condition)) func() error {
	var links []Link
	inside := serverAddrs(servers)
	outside := slices.DeleteFunc(serverAddrs(in.cluster.allServers()), func(a netip.Addr) bool { return slices.Contains(inside, a) })
	if len(outside) == 0 { // all servers: degrade the links between every pair
		outside = inside
	}
	for _, a := range inside {
		for _, b := range outside {
			if a != b {
				links = append(links, Link{a, b}, Link{b, a})
			}
		}
	}
	return in.degradeLinks(links, change)
}

// cutOneWay cuts the links from a server to all others, or those to it.
func (in *injector) cutOneWay(s *Server, outbound bool) func() error {
	var links []Link
	for _, other := range in.cluster.allServers() {
		switch {
		case other == s:
		case outbound:
			links = append(links, Link{s.Addr, other.Addr})
		default:
			links = append(links, Link{other.Addr, s.Addr})
		}
	}
	return in.degradeLinks(links, func(c *Condition) { c.Cut = true })
}

// degradeLinks changes the conditions of links and returns a function that restores them.
func (in *injector) degradeLinks(links []Link, change func(*Condition)) func() error {
	if err := in.network.DegradeLinks(links, change); err != nil {
		in.record.addViolationf(invariantHarness, "%v", err)
	}
	return func() error { return in.network.RestoreLinks(links) }
}

// corruptFile corrupts one of a server's files, as long as a majority has its data.
func (in *injector) corruptFile(st Step) error {
	if len(in.cluster.voters()) < 3 {
		return errNotApplicable
	}
	s := in.agents.claimServer(st.Pick)
	defer in.agents.releaseServer(s)
	err := in.quorum.destroyWhenSafe(s, nil, func() error {
		if err := in.agents.killAgents(s); err != nil {
			return err
		}
		path, err := workload.RandomRaftFile(in.rand, in.cluster.DataDir(s), st.Variant)
		if err != nil {
			return err
		}
		corruption, err := workload.CorruptFile(in.rand, path)
		in.record.logf("%s: %s", s.Name, corruption)
		return err
	})
	if err != nil {
		return errors.Join(err, in.agents.startAfter(0, s))
	}
	return in.agents.startAfter(st.Hold, s)
}

// sendInvalidMessage sends a message to the cluster port that no agent would send: a vote request or heartbeat with an
// impossible term, an impossible length, or an HTTP request.
func (in *injector) sendInvalidMessage(s *Server, variant int) error {
	peers, ok := in.probe.raftPeers(s)
	if !ok {
		return errNotApplicable
	}
	from := peers[variant%len(peers)]
	const (
		raftConnection = "\x01"
		appendEntries  = "\x00"
		requestVote    = "\x01"
	)
	beyond := []uint64{math.MaxUint64 - 1, 1 << 40, 1 << 62}[variant%3]
	vote := encodeMsgpackMap(msgpackFields{
		{"ProtocolVersion", uint64(3)}, {"ID", from.ID}, {"Addr", from.Address}, {"Term", beyond}, {"Candidate", from.Address},
		{"LastLogIndex", uint64(1 << 32)}, {"LastLogTerm", uint64(1 << 32)}, {"LeadershipTransfer", true},
	})
	heartbeat := encodeMsgpackMap(msgpackFields{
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
	_, _ = c.Read(make([]byte, 1024)) // any response is allowed; reading waits for it
	return nil
}

type msgpackFields []struct {
	name  string
	value any
}

// encodeMsgpackMap encodes a message of Raft's network protocol, which is a MessagePack map.
func encodeMsgpackMap(m msgpackFields) []byte {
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
