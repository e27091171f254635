package schedule

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// errNoRoom is returned for a step that the cluster does not allow in its current state.
var errNoRoom = errors.New("does not fit the cluster as it is")

// operator does the operations of a schedule, one after the other, as the operator of
// a cluster would.
type operator struct {
	cluster *group
	agents  *supervisor
	probe   *prober
	quorum  *quorum
	faults  *injector
	second  *secondCluster
	record  *recorder

	initial int // number of servers that the cluster begins with
	added   int // number of the newest name or address of a server
	burst   int // number of the newest write of needSnapshot
}

// operate does one operation. An error means that it could not be done; a wrong
// behaviour of the cluster is a violation.
func (o *operator) operate(s Step) error {
	if s.Kind != Grow && s.Kind != Transfer && s.Kind != JoinOther && s.Kind != RestartAll {
		if err := o.ensure(3); err != nil { // a smaller cluster survives no loss
			return err
		}
	}
	err := map[Kind]func(Step) error{
		ReplaceDisk: o.replaceDisk, ReplaceServer: o.replaceServer, ForceLeave: o.forceLeave, ChangeAddress: o.changeAddress,
		Grow: o.grow, Shrink: o.shrink, RestoreCopy: o.restoreCopy, JoinOther: o.joinSecond, ReuseAddress: o.reuseAddress,
		RestartAll: o.restartAll, Transfer: o.transfer, NeedSnapshot: o.needSnapshot,
	}[s.Kind](s)
	if errors.Is(err, errStuck) {
		o.record.saveGoroutines()
		o.record.violatef(promiseWhole, "before %q: %v", s.Kind, err)
	}
	return err
}

// bootstrap starts the first servers and waits until they serve.
func (o *operator) bootstrap() error {
	var join []netip.Addr
	for i := range o.initial {
		join = append(join, serverAddr(i))
	}
	for range o.initial {
		if err := o.cluster.Start(o.addServer(join, o.initial)); err != nil {
			return err
		}
	}
	if !o.probe.await(healedBound, func() bool { return o.probe.serving() && o.probe.whole() == nil }) {
		return fmt.Errorf("the cluster did not form: %w", o.probe.whole())
	}
	o.record.logf("%d servers serve", o.initial)
	return nil
}

func (o *operator) newName() string {
	o.added++
	return fmt.Sprintf("server%d", o.added)
}

func (o *operator) newAddr() netip.Addr {
	o.added++
	return serverAddr(o.added - 1)
}

// addServer adds a server whose name and address have the same new number.
func (o *operator) addServer(join []netip.Addr, expect int) *Server {
	name := o.newName()
	return o.cluster.addFree(Server{Name: name, Addr: serverAddr(o.added - 1), Join: join, Expect: expect})
}

// replaceDisk restarts a server with an empty disk, or without its log.
func (o *operator) replaceDisk(st Step) error {
	s := o.agents.claim(st.Pick)
	defer o.agents.release(s)
	err := o.quorum.destroy(s, nil, func() error {
		if err := o.agents.kill(s); err != nil {
			return err
		}
		lost := o.cluster.Disk(s)
		if st.Variant%2 == 1 {
			lost = filepath.Join(lost, "raft")
		}
		o.record.logf("%s loses %s", s.Name, filepath.Base(lost))
		// The new configuration joins the other servers, and no longer bootstraps a
		// cluster of one server.
		s.Join = o.cluster.joinable(s)
		if s.Expect == 1 {
			s.Expect = 0
		}
		return os.RemoveAll(lost)
	})
	if err != nil {
		return err
	}
	return o.agents.startAfter(st.Hold, s)
}

// replaceServer replaces a server by another machine with the same name, the same
// address, or neither.
func (o *operator) replaceServer(st Step) error {
	old := o.agents.claim(st.Pick)
	defer o.agents.release(old)
	name, addr := old.Name, old.Addr
	if st.Variant%3 != 0 {
		name = o.newName()
	}
	if st.Variant%3 != 1 {
		addr = o.newAddr()
	}
	// first starts the new server before the old one is killed.
	first := st.Variant%3 == 2 && st.Variant/3%2 == 0 && len(o.cluster.servers()) < 5
	var fresh *Server
	add := func() { fresh = o.cluster.addFree(Server{Name: name, Addr: addr, Join: o.cluster.joinable(nil)}) }
	if first {
		if err := o.agents.exclusively(func() error { add(); return o.agents.start(fresh) }); err != nil {
			return err
		}
		time.Sleep(st.Hold)
	}
	err := o.quorum.destroy(old, nil, func() error {
		err := o.agents.kill(old)
		o.cluster.remove(old)
		if !first {
			add()
		}
		return err
	})
	if err != nil {
		return err
	}
	if st.Variant/6%2 == 0 && old.Name != name {
		o.request(http.MethodPut, "/v1/agent/force-leave/"+old.Name)
	}
	if first {
		return nil
	}
	return o.agents.startAfter(st.Hold, fresh)
}

// request sends a request to one running server after the other until one succeeds.
func (o *operator) request(method, path string) {
	for _, s := range o.cluster.running() {
		a, err := o.probe.request(s, 5*time.Second, method, path)
		o.record.logf("%s %s at %s: %d %s %v", method, path, s.Name, a.Status, a.Body, err)
		if err == nil && a.Status == http.StatusOK {
			return
		}
	}
}

// forceLeave removes a dead server. Then the server returns, or a new one replaces it.
func (o *operator) forceLeave(st Step) error {
	s := o.agents.claim(st.Pick)
	defer o.agents.release(s)
	if err := o.quorum.destroy(s, nil, func() error { return o.agents.kill(s) }); err != nil {
		return err
	}
	time.Sleep(st.Hold)
	o.request(http.MethodPut, "/v1/agent/force-leave/"+s.Name)
	if st.Variant%2 == 0 {
		return o.agents.startAfter(st.Hold/2, s)
	}
	return o.agents.exclusively(func() error {
		o.cluster.remove(s)
		return o.agents.start(o.addServer(o.cluster.joinable(nil), 0))
	})
}

// changeAddress restarts a server at another address.
func (o *operator) changeAddress(st Step) error {
	s := o.agents.claim(st.Pick)
	defer o.agents.release(s)
	if err := o.agents.exclusively(func() error { return o.agents.kill(s) }); err != nil {
		return err
	}
	time.Sleep(st.Hold)
	return o.agents.exclusively(func() error {
		s.Addr, s.Join = o.newAddr(), o.cluster.joinable(s)
		return o.agents.start(s)
	})
}

// ensure grows the cluster to at least n servers.
func (o *operator) ensure(n int) error {
	for len(o.cluster.servers()) < n {
		err := o.grow(Step{Kind: Grow, Variant: n})
		o.record.count(Grow, err)
		if err != nil {
			return err
		}
	}
	return nil
}

// grow adds two servers, together or one after the other. Their bootstrap_expect is that
// of the first servers, another value, or not set.
func (o *operator) grow(st Step) error {
	if len(o.cluster.servers()) > 3 {
		return errNoRoom
	}
	expect := []int{0, o.initial, 3}[st.Variant%3]
	if expect == 1 {
		// During a fault the new server may reach no other server, and then correctly
		// bootstraps a cluster of its own.
		resume, err := o.faults.suspend()
		if err != nil {
			return err
		}
		defer resume()
	}
	for range 2 {
		err := o.agents.exclusively(func() error {
			return o.agents.start(o.addServer(o.cluster.joinable(nil), expect))
		})
		if err != nil {
			return err
		}
		time.Sleep(st.Hold)
	}
	if expect == 1 {
		time.Sleep(15 * time.Second)
	}
	return nil
}

// shrink makes two of five servers leave the cluster, as `ctl leave` does.
func (o *operator) shrink(st Step) error {
	if err := o.ensure(5); err != nil {
		return err
	}
	for n := range 2 {
		s := o.agents.claim(st.Pick + n)
		err := o.quorum.destroy(s, func() bool { return o.cluster.Runs(s) && o.probe.whole() == nil }, func() error {
			a, err := o.probe.request(s, time.Minute, http.MethodPut, "/v1/agent/leave")
			o.record.logf("%s leaves: %d %s %v", s.Name, a.Status, a.Body, err)
			o.probe.await(time.Minute, func() bool { return o.cluster.hasEnded(s) })
			err = o.agents.kill(s)
			o.cluster.remove(s)
			return err
		})
		o.agents.release(s)
		if err != nil {
			return err
		}
		time.Sleep(st.Hold)
	}
	return nil
}

// restoreCopy restarts a server with an old copy of its data directory. Before that the
// other servers must have every write: with its vote, a server that lacks one could
// otherwise become the leader.
func (o *operator) restoreCopy(st Step) error {
	s := o.agents.claim(st.Pick)
	defer o.agents.release(s)
	// A copy from before the cluster had other voters would make the server lead alone.
	if !o.probe.await(wholeBound, func() bool { return o.probe.voters() >= 3 }) {
		return errStuck
	}
	backup := fmt.Sprintf("%s-copy-%d", o.cluster.Disk(s), o.probe.clock()) // on the same disk, for Rename
	if err := o.agents.exclusively(func() error { return o.cluster.Copy(s, backup) }); err != nil {
		return err
	}
	time.Sleep(st.Hold)
	caughtUp := func() bool { return o.probe.othersCaughtUp(s) }
	return o.quorum.destroy(s, caughtUp, func() error {
		if err := o.agents.kill(s); err != nil {
			return err
		}
		// A write may have reached only this server and one other before the kill, and
		// without this server there may be no majority that could confirm it.
		if !o.probe.await(10*time.Second, caughtUp) {
			return errors.Join(errNoRoom, o.agents.start(s))
		}
		o.record.logf("%s gets its data directory of %v ago", s.Name, st.Hold)
		if err := errors.Join(os.RemoveAll(o.cluster.Disk(s)), os.Rename(backup, o.cluster.Disk(s))); err != nil {
			return err
		}
		return o.agents.start(s)
	})
}

// restartAll restarts all running agents, at once or one after the other, as a service
// manager does.
func (o *operator) restartAll(st Step) error {
	restart := func(list ...*Server) error {
		return o.agents.exclusively(func() error {
			list := slices.DeleteFunc(list, func(s *Server) bool { return !o.cluster.Runs(s) })
			if err := o.cluster.Stop(list...); err != nil {
				return err
			}
			time.Sleep(st.Hold)
			for _, s := range list {
				if err := o.agents.start(s); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if st.Variant%2 == 0 {
		return restart(o.cluster.running()...)
	}
	for _, s := range o.cluster.running() {
		if err := restart(s); err != nil {
			return err
		}
		o.probe.await(30*time.Second, func() bool { return o.probe.put(s, "probe/restart", s.Name) })
	}
	return nil
}

// transfer transfers the leadership up to three times.
func (o *operator) transfer(st Step) error {
	for range 1 + st.Variant%3 {
		o.request(http.MethodPost, "/v1/operator/raft/transfer-leader")
		time.Sleep(st.Hold)
	}
	return nil
}

// missedWrites is the number of writes after which a server needs a snapshot. See
// raft_trailing_logs and raft_snapshot_threshold in Settings.
const missedWrites = 350

// needSnapshot keeps a server down until only a snapshot can bring it up to date.
func (o *operator) needSnapshot(st Step) error {
	s := o.agents.claim(st.Pick)
	defer o.agents.release(s)
	if err := o.agents.exclusively(func() error { return o.agents.kill(s) }); err != nil {
		return err
	}
	for written, failed := 0, 0; written < missedWrites; {
		o.burst++
		list := o.cluster.running()
		if len(list) > 0 && o.probe.put(list[0], fmt.Sprintf("burst/%d", o.burst%100), fmt.Sprint(o.burst)) {
			written++
			continue
		}
		// Without this server there may be no majority.
		if failed++; failed == 4 {
			return errors.Join(errNoRoom, o.agents.startAfter(0, s))
		}
		time.Sleep(poll)
	}
	time.Sleep(6 * time.Second) // longer than raft_snapshot_interval
	return o.agents.startAfter(st.Hold, s)
}
