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

// nodeResponses holds the catalog's responses about this node.
type nodeResponses struct {
	services, checks []byte
}

// fetchNodeFromCatalog reads this node's services and checks. With allowStale, any server can respond, even if it lags:
// resending a change does no harm.
func (s *Syncer) fetchNodeFromCatalog(ctx context.Context, allowStale bool) (a nodeResponses, err error) {
	name := url.PathEscape(s.state.Node().Name)
	if a.services, err = s.getFromAPI(ctx, "/v1/catalog/node/"+name, allowStale, nil); err != nil {
		return a, fmt.Errorf("read this node's services: %w", err)
	}
	if a.checks, err = s.getFromAPI(ctx, "/v1/health/node/"+name, allowStale, nil); err != nil {
		return a, fmt.Errorf("read this node's checks: %w", err)
	}
	return a, nil
}

// syncFingerprint identifies the inputs of a full sync. It is equal if the responses and this agent's registrations are
// the same.
type syncFingerprint struct {
	services, checks uint64 // hashes of the responses
	changed          uint64
}

var seed = maphash.MakeSeed()

func (s *Syncer) computeFingerprint(a nodeResponses) syncFingerprint {
	return syncFingerprint{maphash.Bytes(seed, a.services), maphash.Bytes(seed, a.checks), s.state.Changed().Get()}
}

// decodeNodeAndFetchRemovals decodes the responses. If a registration that the catalog had is missing, it also fetches
// the removals with a consistent read, so that this agent does not restore a removed registration.
func (s *Syncer) decodeNodeAndFetchRemovals(ctx context.Context, a nodeResponses) (*local.Remote, error) {
	remote := &local.Remote{}
	var node *struct {
		Node     *local.RemoteNode
		Services map[string]*local.Service
	}
	if err := json.Unmarshal(a.services, &node); err != nil {
		return nil, fmt.Errorf("read this node's services: %w", err)
	}
	// The catalog also finds nodes by ID prefix, which a name such as "db" can be.
	if node != nil && (node.Node == nil || strings.EqualFold(node.Node.Node, s.state.Node().Name)) {
		remote.Node = node.Node
		for _, svc := range node.Services {
			remote.Services = append(remote.Services, svc)
		}
		if err := json.Unmarshal(a.checks, &remote.Checks); err != nil {
			return nil, fmt.Errorf("read this node's checks: %w", err)
		}
		if err := s.checkNodeIDConflict(ctx, remote.Node); err != nil {
			return nil, err
		}
	}
	if !s.state.AnyMissing(remote) {
		return remote, nil
	}
	var err error
	remote.Removed, err = s.fetchRemovals(ctx)
	return remote, err
}

// checkNodeIDConflict fails with Conflict if the node in the catalog has this agent's name but another node ID. Usually
// this agent has a new node ID or replaces a dead agent, and the leader soon assigns the node to it. If gossip shows
// the leader that the other agent is alive, the name belongs to that host.
func (s *Syncer) checkNodeIDConflict(ctx context.Context, remote *local.RemoteNode) error {
	node := s.state.Node()
	if remote == nil || remote.ID == "" || strings.EqualFold(remote.ID, node.ID) {
		return nil
	}
	member, err := s.api.NodeMember(ctx, node.Name, client.Options{Datacenter: node.Datacenter})
	if err == nil && member.Alive && !strings.EqualFold(member.ID, node.ID) {
		s.cfg.NameTaken(member.Address)
	}
	return failure.Newf(failure.Conflict, "node name %s is already registered to the agent at %s (node ID %s). This agent is "+
		"at %s (node ID %s). If both agents are running, change node_name on one of them and restart it", node.Name, remote.Address, remote.ID, node.Address, node.ID)
}

// fetchRemovals returns this node's services and checks that others removed and that were not registered again. Servers
// without this feature return none.
func (s *Syncer) fetchRemovals(ctx context.Context) (local.Removed, error) {
	node := s.state.Node()
	rows, err := s.api.Removals(ctx, node.Name, client.Options{Datacenter: node.Datacenter})
	switch {
	case failure.Is(err, failure.NotFound):
		return local.Removed{}, nil
	case err != nil:
		return local.Removed{}, fmt.Errorf("read this node's deregistrations: %w", err)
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

// getFromAPI decodes the response for path into into, and returns its body.
func (s *Syncer) getFromAPI(ctx context.Context, path string, allowStale bool, into any) ([]byte, error) {
	resp, err := s.api.Get(ctx, path, client.Options{Datacenter: s.state.Node().Datacenter, Stale: allowStale}, into)
	return resp.Body, err
}

// markPermanentRejectionInvalid changes the kind of an error to Invalid if the catalog will never accept the change.
// Other errors remain: PermissionDenied, and those after which a retry may succeed.
func markPermanentRejectionInvalid(err error) error {
	if _, responded := errors.AsType[*client.StatusError](err); !responded {
		return err
	}
	switch failure.KindOf(err) {
	case failure.Internal, failure.BadRequest, failure.TooLarge:
		return failure.Wrap(failure.Invalid, err)
	default:
		return err
	}
}

// Limits for one request. Its changes are written to the Raft log together and share an fsync.
const (
	maxBatchChanges = 64
	// maxBatchBytes is far below the servers' limit for a request, because the last change may be
	// large.
	maxBatchBytes = 256 << 10
	// maxParallelBatches is the number of parallel requests: the servers can decode one while another waits
	// for the disk.
	maxParallelBatches = 3
)

// sendPendingChanges sends all pending changes.
func (s *Syncer) sendPendingChanges(ctx context.Context) error {
	if unverified := s.state.Unverified(); unverified != nil {
		removed, err := s.fetchRemovals(ctx)
		if err != nil {
			return err
		}
		s.state.Verify(unverified, removed)
	}
	return s.sendItemsInPhases(ctx, s.state.Pending())
}

// sendItemsInPhases sends first deregistrations and the node, then services with their checks, then other checks.
func (s *Syncer) sendItemsInPhases(ctx context.Context, pending []local.Item) error {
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
		batches, err := s.buildBatches(items)
		if err != nil {
			return err
		}
		if err := s.sendBatches(ctx, batches); err != nil {
			return err
		}
	}
	return nil
}

// encodedChange is a change in its wire format.
type encodedChange struct {
	item        *local.Item
	body        json.RawMessage // body for the route that takes a single change
	remove      bool
	description string
}

// batch holds the changes of one request. They are independent and have the same token.
type batch struct {
	token    string
	messages []encodedChange
	size     int
}

// tokenForItem returns the token with which item is sent; "" means the agent token.
func (s *Syncer) tokenForItem(item *local.Item) string {
	if item.Token == "" && s.cfg.ServiceToken != nil && !item.Node {
		return s.cfg.ServiceToken()
	}
	return item.Token
}

// buildBatches combines items into as few requests as possible.
func (s *Syncer) buildBatches(items []local.Item) ([]*batch, error) {
	var full []*batch
	open := map[string]*batch{}
	for i := range items {
		m, err := s.encodeChange(&items[i])
		if err != nil {
			return nil, err
		}
		token := s.tokenForItem(&items[i])
		b := open[token]
		if b == nil {
			b = &batch{token: token}
			open[b.token] = b
			full = append(full, b)
		}
		b.messages, b.size = append(b.messages, m), b.size+len(m.body)
		if len(b.messages) == maxBatchChanges || b.size >= maxBatchBytes {
			delete(open, b.token)
		}
	}
	return full, nil
}

// sendBatches sends batches, some of them in parallel, and stops at the first failure.
func (s *Syncer) sendBatches(ctx context.Context, batches []*batch) error {
	if len(batches) == 1 {
		return s.sendBatchOrEach(ctx, batches[0])
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	next := make(chan *batch)
	var group sync.WaitGroup
	for range min(maxParallelBatches, len(batches)) {
		group.Go(func() {
			for b := range next {
				if err := s.sendBatchOrEach(ctx, b); err != nil {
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

// sendBatchOrEach sends a batch in one request, or in one request per change if the servers do not support
// batches.
func (s *Syncer) sendBatchOrEach(ctx context.Context, b *batch) error {
	if len(b.messages) > 1 {
		err := s.sendBatch(ctx, b)
		if !failure.Is(err, failure.NotFound) {
			return err
		}
	}
	for i := range b.messages {
		if err := s.sendChange(ctx, b.token, &b.messages[i]); err != nil {
			return err
		}
	}
	return nil
}

// encodeBody returns the request for the batch. It combines the encoded changes without encoding them
// again.
func (b *batch) encodeBody() []byte {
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
		body = append(append(body, m.body...), '}')
	}
	return append(body, ']')
}

// sendBatch sends a batch in one request. It fails with NotFound if the servers do not support that.
func (s *Syncer) sendBatch(ctx context.Context, b *batch) error {
	description := fmt.Sprintf("%s and %d more", b.messages[0].description, len(b.messages)-1)
	resp, err := s.putToCatalog(ctx, batchPath, b.token, b.encodeBody())
	switch {
	case failure.Is(err, failure.NotFound):
		return err
	case failure.Is(err, failure.PermissionDenied), failure.Is(err, failure.Invalid):
		// The whole request was rejected, so each change is sent separately.
		return failure.Wrap(failure.NotFound, err)
	case err != nil:
		return fmt.Errorf("%s: %w", description, err)
	}
	var results []*struct {
		Status int
		Text   string
	}
	if err := json.Unmarshal(resp, &results); err != nil || len(results) != len(b.messages) {
		return failure.Newf(failure.Unavailable, "%s: expected %d results in the response, got: %.200s", description, len(b.messages), resp)
	}
	for i, r := range results {
		var err error
		if r != nil {
			// The kind depends on the status. NoLeader, which has the same status as a rejection, fails the whole
			// request.
			err = markPermanentRejectionInvalid(failure.Wrap(failure.KindOfStatus(r.Status), &client.StatusError{Status: r.Status, Text: r.Text}))
		}
		if err := s.handleChangeResult(ctx, b.token, &b.messages[i], err); err != nil {
			return err
		}
	}
	return nil
}

// sendChange sends one change.
func (s *Syncer) sendChange(ctx context.Context, token string, m *encodedChange) error {
	path := registerPath
	if m.remove {
		path = deregisterPath
	}
	_, err := s.putToCatalog(ctx, path, token, m.body)
	return s.handleChangeResult(ctx, token, m, err)
}

// putToCatalog sends a write. It returns an error if the write is rejected.
func (s *Syncer) putToCatalog(ctx context.Context, path, token string, body json.RawMessage) ([]byte, error) {
	query := url.Values{"node-id": {s.state.Node().ID}}
	if path != registerPath {
		query.Set("origin", "agent") // the agent needs no notification about its own change
	}
	resp, err := s.api.Put(ctx, path, client.Options{Token: token, Query: query}, body, nil)
	return resp.Body, markPermanentRejectionInvalid(err)
}

// handleChangeResult records the result of a change that was sent with token. A rejected change counts as sent. If a
// token other than the agent's is denied, the agent's token is used to retry a deregistration, or to report failing
// checks.
func (s *Syncer) handleChangeResult(ctx context.Context, token string, m *encodedChange, err error) error {
	denied := failure.Is(err, failure.PermissionDenied)
	switch {
	case err == nil:
		s.log.Debug("synced change to the catalog", "change", m.description)
	case denied && m.remove && token != "":
		return s.sendChange(ctx, "", m)
	case denied:
		s.log.Warn("catalog update blocked by ACLs", "change", m.description, logging.KeyError, err)
		if token != "" {
			if err := s.sendFailingChecksAsAgent(ctx, m.item.Checks); err != nil {
				return err
			}
		}
	case failure.Is(err, failure.Invalid), failure.Is(err, failure.NotFound):
		s.log.Warn("catalog update rejected", "change", m.description, logging.KeyError, err)
	default:
		return fmt.Errorf("%s: %w", m.description, err)
	}
	if err != nil {
		s.state.Reject(m.item, err.Error())
	} else {
		s.state.Acknowledge(m.item)
	}
	return nil
}

// registration and deregistration are the request bodies of the public catalog routes.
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

type deregistration struct {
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

func (s *Syncer) encodeChange(item *local.Item) (m encodedChange, err error) {
	body, description := s.requestForItem(item)
	m = encodedChange{item: item, description: description, remove: item.DeletedService != "" || item.DeletedCheck != ""}
	if m.body, err = json.Marshal(body); err != nil {
		return m, fmt.Errorf("%s: %w", description, err)
	}
	return m, nil
}

func (s *Syncer) requestForItem(item *local.Item) (body any, description string) {
	n := s.state.Node()
	switch {
	case item.DeletedService != "":
		return deregistration{Datacenter: n.Datacenter, Node: n.Name, ServiceID: item.DeletedService}, "deregister service " + item.DeletedService
	case item.DeletedCheck != "":
		return deregistration{Datacenter: n.Datacenter, Node: n.Name, CheckID: item.DeletedCheck}, "deregister check " + item.DeletedCheck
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
