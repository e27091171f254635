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

// errNotApplicable is returned for a step that the cluster does not allow in its current state.
var errNotApplicable = errors.New("does not fit the cluster as it is")

// operator performs a schedule's operations sequentially, as a cluster operator would.
type operator struct {
	cluster *serverGroup
	agents  *supervisor
	probe   *prober
	quorum  *quorumGuard
	faults  *injector
	second  *secondCluster
	record  *recorder

	initial int // initial number of voters
	added   int // counter for new server names and addresses
	burst   int // counter for the writes of forceSnapshotInstall
}

// runOperation performs one operation. An error means that it could not be performed; incorrect cluster behavior is a
// violation.
func (o *operator) runOperation(s Step) error {
	if !slices.Contains([]Kind{Grow, Transfer, JoinOther, RestartAll, AddReplica, RemoveReplica, ChangeRole}, s.Kind) {
		if err := o.ensureServerCount(3); err != nil { // a smaller cluster survives no loss
			return err
		}
	}
	err := map[Kind]func(Step) error{
		ReplaceDisk: o.replaceDisk, ReplaceServer: o.replaceServer, ForceLeave: o.forceLeave, ChangeAddress: o.changeAddress,
		Grow: o.growCluster, Shrink: o.shrinkCluster, RestoreOldDataDir: o.restoreOldDataDir, JoinOther: o.joinSecondCluster, ReuseAddress: o.reuseAddress,
		RestartAll: o.restartAll, Transfer: o.transferLeadership, NeedSnapshot: o.forceSnapshotInstall,
		AddReplica: o.addReplica, RemoveReplica: o.removeReplica, ChangeRole: o.changeRole,
	}[s.Kind](s)
	if errors.Is(err, errStuck) {
		o.record.saveGoroutines()
		o.record.addViolationf(invariantMembership, "before %q: %v", s.Kind, err)
	}
	return err
}

// bootstrap starts the first voters and read replicas, and waits until they serve.
func (o *operator) bootstrap(replicas int) error {
	var join []netip.Addr
	for i := range o.initial {
		join = append(join, serverAddr(i))
	}
	for i := range o.initial + replicas {
		s := Server{Join: join, Expect: o.initial, ReadReplica: i >= o.initial}
		if s.ReadReplica && s.Expect == 1 {
			s.Expect = 0
		}
		if err := o.cluster.Start(o.addServer(s)); err != nil {
			return err
		}
	}
	if !o.probe.pollUntil(healedBound, func() bool { return o.probe.allAcceptWrites() && o.probe.checkVoters() == nil }) {
		return fmt.Errorf("the cluster did not form: %w", o.probe.checkVoters())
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
func (o *operator) addServer(s Server) *Server {
	s.Name = o.newName()
	s.Addr = serverAddr(o.added - 1)
	return o.cluster.addToFreeSlot(s)
}

// replaceDisk restarts a server with an empty disk, or without its log.
func (o *operator) replaceDisk(st Step) error {
	s := o.agents.claimServer(st.Pick)
	defer o.agents.releaseServer(s)
	err := o.quorum.destroyWhenSafe(s, nil, func() error {
		if err := o.agents.killAgents(s); err != nil {
			return err
		}
		lost := o.cluster.DataDir(s)
		if st.Variant%2 == 1 {
			lost = filepath.Join(lost, "raft")
		}
		o.record.logf("%s loses %s", s.Name, filepath.Base(lost))
		// The new configuration joins the other servers, and no longer bootstraps a
		// cluster of one server.
		s.Join = o.cluster.joinAddrs(s)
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

// replaceServer replaces a server with another host that has the same name, the same address, or neither.
func (o *operator) replaceServer(st Step) error {
	old := o.agents.claimServer(st.Pick)
	defer o.agents.releaseServer(old)
	name, addr := old.Name, old.Addr
	if st.Variant%3 != 0 {
		name = o.newName()
	}
	if st.Variant%3 != 1 {
		addr = o.newAddr()
	}
	// first starts the new server before the old one is killed.
	first := st.Variant%3 == 2 && st.Variant/3%2 == 0 && len(o.cluster.voters()) < 5
	var fresh *Server
	add := func() {
		fresh = o.cluster.addToFreeSlot(Server{Name: name, Addr: addr, Join: o.cluster.joinAddrs(nil), ReadReplica: old.ReadReplica})
	}
	if first {
		if err := o.agents.withLock(func() error { add(); return o.agents.startAgent(fresh) }); err != nil {
			return err
		}
		time.Sleep(st.Hold)
	}
	err := o.quorum.destroyWhenSafe(old, nil, func() error {
		err := o.agents.killAgents(old)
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
		o.requestAnyServer(http.MethodPut, "/v1/agent/force-leave/"+old.Name)
	}
	if first {
		return nil
	}
	return o.agents.startAfter(st.Hold, fresh)
}

// requestAnyServer sends a request to each running server in turn until one succeeds.
func (o *operator) requestAnyServer(method, path string) {
	for _, s := range o.cluster.runningServers() {
		a, err := o.probe.request(s, 5*time.Second, method, path)
		o.record.logf("%s %s at %s: %d %s %v", method, path, s.Name, a.Status, a.Body, err)
		if err == nil && a.Status == http.StatusOK {
			return
		}
	}
}

// forceLeave removes a dead server. Then the server returns, or a new one replaces it.
func (o *operator) forceLeave(st Step) error {
	s := o.agents.claimServer(st.Pick)
	defer o.agents.releaseServer(s)
	if err := o.quorum.destroyWhenSafe(s, nil, func() error { return o.agents.killAgents(s) }); err != nil {
		return err
	}
	time.Sleep(st.Hold)
	o.requestAnyServer(http.MethodPut, "/v1/agent/force-leave/"+s.Name)
	if st.Variant%2 == 0 {
		return o.agents.startAfter(st.Hold/2, s)
	}
	return o.agents.withLock(func() error {
		o.cluster.remove(s)
		return o.agents.startAgent(o.addServer(Server{Join: o.cluster.joinAddrs(nil), ReadReplica: s.ReadReplica}))
	})
}

// changeAddress restarts a server at another address.
func (o *operator) changeAddress(st Step) error {
	s := o.agents.claimServer(st.Pick)
	defer o.agents.releaseServer(s)
	if err := o.agents.withLock(func() error { return o.agents.killAgents(s) }); err != nil {
		return err
	}
	time.Sleep(st.Hold)
	return o.agents.withLock(func() error {
		s.Addr, s.Join = o.newAddr(), o.cluster.joinAddrs(s)
		return o.agents.startAgent(s)
	})
}

// ensureServerCount grows the cluster to at least n voters.
func (o *operator) ensureServerCount(n int) error {
	for len(o.cluster.voters()) < n {
		err := o.growCluster(Step{Kind: Grow, Variant: n})
		o.record.countStep(Grow, err)
		if err != nil {
			return err
		}
	}
	return nil
}

// growCluster adds two servers, together or one after the other. Their bootstrap_expect is that
// of the first servers, another value, or not set.
func (o *operator) growCluster(st Step) error {
	if len(o.cluster.voters()) > 3 {
		return errNotApplicable
	}
	expect := []int{0, o.initial, 3}[st.Variant%3]
	if expect == 1 {
		// During a fault the new server may reach no other server, and then correctly bootstraps its own cluster.
		resume, err := o.faults.suspendFaults()
		if err != nil {
			return err
		}
		defer resume()
	}
	for range 2 {
		err := o.agents.withLock(func() error {
			return o.agents.startAgent(o.addServer(Server{Join: o.cluster.joinAddrs(nil), Expect: expect}))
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

// shrinkCluster makes two of five servers leave the cluster, as `ctl leave` does.
func (o *operator) shrinkCluster(st Step) error {
	if err := o.ensureServerCount(5); err != nil {
		return err
	}
	for n := range 2 {
		s := o.agents.claimAmong(o.cluster.voters, st.Pick+n)
		err := o.quorum.destroyWhenSafe(s, func() bool { return o.cluster.IsRunning(s) && o.probe.checkVoters() == nil }, func() error {
			o.leave(s)
			err := o.agents.killAgents(s)
			o.cluster.remove(s)
			return err
		})
		o.agents.releaseServer(s)
		if err != nil {
			return err
		}
		time.Sleep(st.Hold)
	}
	return nil
}

// restoreOldDataDir restarts a server with an old copy of its data directory. Before that the
// other servers must have every write: with its vote, a server that lacks one could
// otherwise become the leader.
func (o *operator) restoreOldDataDir(st Step) error {
	s := o.agents.claimServer(st.Pick)
	defer o.agents.releaseServer(s)
	// A copy from before the cluster had other voters would make the server lead alone.
	if !o.probe.pollUntil(convergeBound, func() bool { return o.probe.countVoters() >= 3 }) {
		return errStuck
	}
	backup := fmt.Sprintf("%s-copy-%d", o.cluster.DataDir(s), o.probe.clock()) // on the same disk, for Rename
	if err := o.agents.withLock(func() error { return o.cluster.CopyDataDir(s, backup) }); err != nil {
		return err
	}
	time.Sleep(st.Hold)
	caughtUp := func() bool { return o.probe.othersCaughtUp(s) }
	return o.quorum.destroyWhenSafe(s, caughtUp, func() error {
		if err := o.agents.killAgents(s); err != nil {
			return err
		}
		// A write may have reached only this server and one other before the kill, and
		// without this server there may be no majority that could confirm it.
		if !o.probe.pollUntil(10*time.Second, caughtUp) {
			return errors.Join(errNotApplicable, o.agents.startAgent(s))
		}
		o.record.logf("%s gets its data directory of %v ago", s.Name, st.Hold)
		if err := errors.Join(os.RemoveAll(o.cluster.DataDir(s)), os.Rename(backup, o.cluster.DataDir(s))); err != nil {
			return err
		}
		return o.agents.startAgent(s)
	})
}

// restartAll restarts all running agents, at once or one after the other, as a service
// manager does.
func (o *operator) restartAll(st Step) error {
	restart := func(list ...*Server) error {
		return o.agents.withLock(func() error {
			list := slices.DeleteFunc(list, func(s *Server) bool { return !o.cluster.IsRunning(s) })
			if err := o.cluster.Stop(list...); err != nil {
				return err
			}
			time.Sleep(st.Hold)
			for _, s := range list {
				if err := o.agents.startAgent(s); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if st.Variant%2 == 0 {
		return restart(o.cluster.runningServers()...)
	}
	for _, s := range o.cluster.runningServers() {
		if err := restart(s); err != nil {
			return err
		}
		o.probe.pollUntil(30*time.Second, func() bool { return o.probe.putKey(s, "probe/restart", s.Name) })
	}
	return nil
}

// transferLeadership transfers the leadership up to three times.
func (o *operator) transferLeadership(st Step) error {
	for range 1 + st.Variant%3 {
		o.requestAnyServer(http.MethodPost, "/v1/operator/raft/transfer-leader")
		time.Sleep(st.Hold)
	}
	return nil
}

// missedWrites is the number of writes after which a server needs a snapshot. See raft_trailing_logs and
// raft_snapshot_threshold in SharedSettings.
const missedWrites = 350

// forceSnapshotInstall keeps a server down until only a snapshot can bring it up to date.
func (o *operator) forceSnapshotInstall(st Step) error {
	s := o.agents.claimServer(st.Pick)
	defer o.agents.releaseServer(s)
	if err := o.agents.withLock(func() error { return o.agents.killAgents(s) }); err != nil {
		return err
	}
	for written, failed := 0, 0; written < missedWrites; {
		o.burst++
		list := o.cluster.runningServers()
		if len(list) > 0 && o.probe.putKey(list[0], fmt.Sprintf("burst/%d", o.burst%100), fmt.Sprint(o.burst)) {
			written++
			continue
		}
		// Without this server there may be no majority.
		if failed++; failed == 4 {
			return errors.Join(errNotApplicable, o.agents.startAfter(0, s))
		}
		time.Sleep(pollInterval)
	}
	time.Sleep(6 * time.Second) // longer than raft_snapshot_interval
	return o.agents.startAfter(st.Hold, s)
}
