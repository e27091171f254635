package antientropy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"net/url"
	"strings"
	"sync"

	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// answers has the catalog's responses about this node.
type answers struct {
	services, checks []byte
}

// ask requests the state of this node from the catalog. With stale any server may answer, even if
// its state is old: to send it a change again does no harm.
func (s *Syncer) ask(ctx context.Context, stale bool) (a answers, err error) {
	name := url.PathEscape(s.state.Node().Name)
	if a.services, err = s.get(ctx, "/v1/catalog/node/"+name, stale, nil); err != nil {
		return a, fmt.Errorf("read the services of this node: %w", err)
	}
	if a.checks, err = s.get(ctx, "/v1/health/node/"+name, stale, nil); err != nil {
		return a, fmt.Errorf("read the checks of this node: %w", err)
	}
	return a, nil
}

// comparison identifies a full sync without a difference. If the responses and the registrations on
// this agent are the same, the comparison is equal.
type comparison struct {
	services, checks uint64 // hashes of the responses
	changed          uint64
}

var seed = maphash.MakeSeed()

func (s *Syncer) comparison(a answers) comparison {
	return comparison{maphash.Bytes(seed, a.services), maphash.Bytes(seed, a.checks), s.state.Changed().Get()}
}

// read decodes the responses. If a registration that the catalog had is missing, read also requests
// the removals, from the newest state, so that this agent does not restore a removed registration.
func (s *Syncer) read(ctx context.Context, a answers) (*local.Remote, error) {
	remote := &local.Remote{}
	var node *struct {
		Node     *local.RemoteNode
		Services map[string]*local.Service
	}
	if err := json.Unmarshal(a.services, &node); err != nil {
		return nil, fmt.Errorf("read the services of this node: %w", err)
	}
	if node != nil {
		remote.Node = node.Node
		for _, svc := range node.Services {
			remote.Services = append(remote.Services, svc)
		}
		if err := json.Unmarshal(a.checks, &remote.Checks); err != nil {
			return nil, fmt.Errorf("read the checks of this node: %w", err)
		}
		if err := s.checkOwner(ctx, remote.Node); err != nil {
			return nil, err
		}
	}
	if !s.state.AnyMissing(remote) {
		return remote, nil
	}
	var err error
	remote.Removed, err = s.removed(ctx)
	return remote, err
}

// checkOwner fails with Conflict if the node in the catalog has this agent's name but another node
// id. Usually this agent has a new node id or replaces a dead agent, and the leader soon assigns
// the node to it. If gossip shows the leader that the other agent is alive, the name belongs to
// that machine.
func (s *Syncer) checkOwner(ctx context.Context, there *local.RemoteNode) error {
	node := s.state.Node()
	if there == nil || there.ID == "" || strings.EqualFold(there.ID, node.ID) {
		return nil
	}
	var member struct {
		ID, Address string
		Alive       bool
	}
	_, err := s.get(ctx, "/v1/ctl/member/"+url.PathEscape(node.Name), false, &member)
	if err == nil && member.Alive && !strings.EqualFold(member.ID, node.ID) {
		s.cfg.NameTaken(member.Address)
	}
	return failure.Newf(failure.Conflict, "the node %s in the catalog is the agent at %s with the node id %s, this agent is at %s with the node id %s: "+
		"if both run, set another node_name at one of them and restart it", node.Name, there.Address, there.ID, node.Address, node.ID)
}

// removed returns the objects of this node that others removed and that were not registered again.
// Servers without this function return none.
func (s *Syncer) removed(ctx context.Context) (local.Removed, error) {
	var rows []struct{ ServiceID, CheckID string }
	_, err := s.get(ctx, "/v1/ctl/removed/"+url.PathEscape(s.state.Node().Name), false, &rows)
	switch {
	case failure.Is(err, failure.NotFound):
		return local.Removed{}, nil
	case err != nil:
		return local.Removed{}, fmt.Errorf("read the removals of this node: %w", err)
	}
	r := local.Removed{Services: map[string]bool{}, Checks: map[string]bool{}}
	for _, row := range rows {
		if row.ServiceID != "" {
			r.Services[row.ServiceID] = true
		} else {
			r.Checks[row.CheckID] = true
		}
	}
	return r, nil
}

// get reads path into the value that into points to, and returns the body of the response.
func (s *Syncer) get(ctx context.Context, path string, stale bool, into any) ([]byte, error) {
	answer, err := s.api.Get(ctx, path, client.Options{Datacenter: s.state.Node().Datacenter, Stale: stale}, into)
	return answer.Body, err
}

// refusal changes the kind of an error to Invalid if the catalog will never accept the change.
// Other errors remain: PermissionDenied, and those after which a retry may succeed.
func refusal(err error) error {
	if _, answered := errors.AsType[*client.StatusError](err); !answered {
		return err
	}
	switch failure.KindOf(err) {
	case failure.Internal, failure.BadRequest, failure.TooLarge:
		return failure.Wrap(failure.Invalid, err)
	default:
		return err
	}
}

// Limits for one request. Its changes are written to the servers' log together and share a flush.
const (
	changesAtOnce = 64
	// bytesAtOnce is far below the servers' limit for a request, because the last change may be
	// large.
	bytesAtOnce = 256 << 10
	// writers is the number of parallel requests: the servers can decode one while another waits
	// for the disk.
	writers = 3
)

// write sends all pending changes.
func (s *Syncer) write(ctx context.Context) error {
	if unverified := s.state.Unverified(); unverified != nil {
		gone, err := s.removed(ctx)
		if err != nil {
			return err
		}
		s.state.Verify(unverified, gone)
	}
	return s.writeItems(ctx, s.state.Pending())
}

// writeItems sends first deregistrations and the node, then services with their checks, then other checks.
func (s *Syncer) writeItems(ctx context.Context, pending []local.Item) error {
	var phases [3][]local.Item
	for _, item := range pending {
		phase := 2
		switch {
		case item.Node, item.DeletedService != "", item.DeletedCheck != "":
			phase = 0
		case item.Service != nil:
			phase = 1
		}
		phases[phase] = append(phases[phase], item)
	}
	for _, items := range phases {
		batches, err := s.batches(items)
		if err != nil {
			return err
		}
		if err := s.sendAll(ctx, batches); err != nil {
			return err
		}
	}
	return nil
}

// message is a change in the form in which it is sent.
type message struct {
	item   *local.Item
	change json.RawMessage // body for the route that takes a single change
	remove bool
	what   string
}

// batch has the changes of one request. They do not depend on each other and have the same token.
type batch struct {
	token    string
	messages []message
	size     int
}

// token returns the token with which item is sent; "" is that of the agent.
func (s *Syncer) token(item *local.Item) string {
	if item.Token == "" && s.cfg.ServiceToken != nil && !item.Node {
		return s.cfg.ServiceToken()
	}
	return item.Token
}

// batches combines items into as few requests as possible.
func (s *Syncer) batches(items []local.Item) ([]*batch, error) {
	var full []*batch
	open := map[string]*batch{}
	for i := range items {
		m, err := s.message(&items[i])
		if err != nil {
			return nil, err
		}
		token := s.token(&items[i])
		b := open[token]
		if b == nil {
			b = &batch{token: token}
			open[b.token] = b
			full = append(full, b)
		}
		b.messages, b.size = append(b.messages, m), b.size+len(m.change)
		if len(b.messages) == changesAtOnce || b.size >= bytesAtOnce {
			delete(open, b.token)
		}
	}
	return full, nil
}

// sendAll sends batches, some of them in parallel, and stops at the first failure.
func (s *Syncer) sendAll(ctx context.Context, batches []*batch) error {
	if len(batches) == 1 {
		return s.send(ctx, batches[0])
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	next := make(chan *batch)
	var group sync.WaitGroup
	for range min(writers, len(batches)) {
		group.Go(func() {
			for b := range next {
				if err := s.send(ctx, b); err != nil {
					cancel(err)
				}
			}
		})
	}
	for _, b := range batches {
		select {
		case next <- b:
			continue
		case <-ctx.Done():
		}
		break
	}
	close(next)
	group.Wait()
	return context.Cause(ctx)
}

// send sends a batch in one request, or in one request per change if the servers do not support
// batches.
func (s *Syncer) send(ctx context.Context, b *batch) error {
	if len(b.messages) > 1 {
		err := s.sendBatch(ctx, b)
		if !failure.Is(err, failure.NotFound) {
			return err
		}
	}
	for i := range b.messages {
		if err := s.sendOne(ctx, b.token, &b.messages[i]); err != nil {
			return err
		}
	}
	return nil
}

// body returns the request for the batch. It combines the encoded changes without encoding them
// again.
func (b *batch) body() []byte {
	body := append(make([]byte, 0, b.size+len(b.messages)*len(`{"Deregister":},`)+len("[]")), '[')
	for i, m := range b.messages {
		if i > 0 {
			body = append(body, ',')
		}
		if m.remove {
			body = append(body, `{"Deregister":`...)
		} else {
			body = append(body, `{"Register":`...)
		}
		body = append(append(body, m.change...), '}')
	}
	return append(body, ']')
}

// sendBatch sends a batch in one request. It fails with NotFound if the servers do not support that.
func (s *Syncer) sendBatch(ctx context.Context, b *batch) error {
	what := fmt.Sprintf("%s and %d more", b.messages[0].what, len(b.messages)-1)
	answer, err := s.put(ctx, batchPath, b.token, b.body())
	switch {
	case failure.Is(err, failure.NotFound):
		return err
	case failure.Is(err, failure.PermissionDenied), failure.Is(err, failure.Invalid):
		// The whole request was refused, so each change is sent alone.
		return failure.Wrap(failure.NotFound, err)
	case err != nil:
		return fmt.Errorf("%s: %w", what, err)
	}
	var results []*struct {
		Status int
		Text   string
	}
	if err := json.Unmarshal(answer, &results); err != nil || len(results) != len(b.messages) {
		return failure.Newf(failure.Unavailable, "%s: the response does not have %d results: %.200s", what, len(b.messages), answer)
	}
	for i, r := range results {
		var err error
		if r != nil {
			// The kind depends on the status. NoLeader, which has the status of a refusal, fails
			// the whole request.
			err = refusal(failure.Wrap(failure.KindOfStatus(r.Status), &client.StatusError{Status: r.Status, Text: r.Text}))
		}
		if err := s.done(ctx, b.token, &b.messages[i], err); err != nil {
			return err
		}
	}
	return nil
}

// sendOne sends one change.
func (s *Syncer) sendOne(ctx context.Context, token string, m *message) error {
	path := registerPath
	if m.remove {
		path = deregisterPath
	}
	_, err := s.put(ctx, path, token, m.change)
	return s.done(ctx, token, m, err)
}

// put sends a write. If the response refuses it, put returns an error.
func (s *Syncer) put(ctx context.Context, path, token string, body json.RawMessage) ([]byte, error) {
	query := url.Values{"node-id": {s.state.Node().ID}}
	if path != registerPath {
		query.Set("origin", "agent") // the agent needs no notification about its own change
	}
	answer, err := s.api.Put(ctx, path, client.Options{Token: token, Query: query}, body, nil)
	return answer.Body, refusal(err)
}

// done records the result of a change that was sent with token. A rejected change counts as sent. If a token other
// than the agent's is denied, the agent's token repeats a deregistration, or reports failing checks.
func (s *Syncer) done(ctx context.Context, token string, m *message, err error) error {
	denied := failure.Is(err, failure.PermissionDenied)
	switch {
	case err == nil:
		s.log.Debug("sent a change to the catalog", "what", m.what)
	case denied && m.remove && token != "":
		return s.sendOne(ctx, "", m)
	case denied:
		s.log.Warn("the catalog refused a change: blocked by ACLs", "what", m.what, logging.KeyError, err)
		s.cfg.Blocked(kindOf(m.item))
		if token != "" {
			if err := s.reportFailures(ctx, m.item.Checks); err != nil {
				return err
			}
		}
	case failure.Is(err, failure.Invalid), failure.Is(err, failure.NotFound):
		s.log.Warn("the catalog refused a change", "what", m.what, logging.KeyError, err)
	default:
		return fmt.Errorf("%s: %w", m.what, err)
	}
	if err != nil {
		s.state.Reject(m.item, err.Error())
	} else {
		s.state.Acknowledge(m.item)
	}
	return nil
}

func kindOf(item *local.Item) string {
	switch {
	case item.DeletedService != "":
		return "service.deregistration"
	case item.DeletedCheck != "":
		return "check.deregistration"
	case item.Node:
		return "node.registration"
	case item.Service != nil:
		return "service.registration"
	default:
		return "check.registration"
	}
}

// registration and removal are the bodies of the public catalog routes.
type registration struct {
	Datacenter      string
	ID              string
	Node            string
	Address         string
	TaggedAddresses map[string]string `json:",omitempty"`
	NodeMeta        map[string]string `json:",omitempty"`
	Service         *local.Service    `json:",omitempty"`
	Checks          []*local.Check    `json:",omitempty"`
	SkipNodeUpdate  bool              `json:",omitempty"`
}

type removal struct {
	Datacenter string
	Node       string
	ServiceID  string `json:",omitempty"`
	CheckID    string `json:",omitempty"`
}

const (
	registerPath   = "/v1/catalog/register"
	deregisterPath = "/v1/catalog/deregister"
	batchPath      = "/v1/ctl/catalog"
)

func (s *Syncer) message(item *local.Item) (m message, err error) {
	body, what := s.body(item)
	m = message{item: item, what: what, remove: item.DeletedService != "" || item.DeletedCheck != ""}
	if m.change, err = json.Marshal(body); err != nil {
		return m, fmt.Errorf("%s: %w", what, err)
	}
	return m, nil
}

func (s *Syncer) body(item *local.Item) (body any, what string) {
	n := s.state.Node()
	switch {
	case item.DeletedService != "":
		return removal{Datacenter: n.Datacenter, Node: n.Name, ServiceID: item.DeletedService}, "deregister service " + item.DeletedService
	case item.DeletedCheck != "":
		return removal{Datacenter: n.Datacenter, Node: n.Name, CheckID: item.DeletedCheck}, "deregister check " + item.DeletedCheck
	}
	r := registration{
		Datacenter: n.Datacenter, ID: n.ID, Node: n.Name, Address: n.Address, TaggedAddresses: n.TaggedAddresses, NodeMeta: n.Meta,
		Service: item.Service, Checks: item.Checks, SkipNodeUpdate: !item.Node,
	}
	switch {
	case item.Node:
		return r, "register node " + n.Name
	case item.Service != nil:
		return r, "register service " + item.Service.ID
	default:
		return r, "register check " + item.Checks[0].CheckID
	}
}
