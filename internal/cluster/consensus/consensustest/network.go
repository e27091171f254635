package consensustest

import (
	"context"
	"errors"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
)

// errCut is the error of a call over a link that is cut.
var errCut = errors.New("link is cut")

// Network connects Nodes in memory. It carries raft's messages and the calls of
// consensus.Peers. A server's ID is also its address.
type Network struct {
	mu         sync.Mutex
	transports map[string]*raft.InmemTransport
	nodes      map[string]*consensus.Node
	cut        map[[2]string]bool
}

// NewNetwork returns an empty network.
func NewNetwork() *Network {
	return &Network{
		transports: map[string]*raft.InmemTransport{},
		nodes:      map[string]*consensus.Node{},
		cut:        map[[2]string]bool{},
	}
}

// Join returns a transport and peers for the server id, connected to all other servers. They
// replace those of an earlier server with this ID.
func (n *Network) Join(id string) (consensus.Transport, consensus.Peers) {
	n.mu.Lock()
	defer n.mu.Unlock()
	_, t := raft.NewInmemTransport(raft.ServerAddress(id))
	n.transports[id] = t
	for other := range n.transports {
		n.updateLinkLocked(id, other)
		n.updateLinkLocked(other, id)
	}
	return t, peers{n, id}
}

// Serve makes node handle the RPCs to id.
func (n *Network) Serve(id string, node *consensus.Node) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.nodes[id] = node
}

// updateLinkLocked connects from with to, unless the link is cut.
func (n *Network) updateLinkLocked(from, to string) {
	if from == to || n.transports[from] == nil || n.transports[to] == nil {
		return
	}
	n.transports[from].Disconnect(raft.ServerAddress(to))
	if !n.cut[[2]string{from, to}] {
		n.transports[from].Connect(raft.ServerAddress(to), n.transports[to])
	}
}

// Cut blocks all messages and RPCs from the server from to the server to. Responses to those in the other direction
// still arrive.
func (n *Network) Cut(from, to string) { n.setLinkCut(from, to, true) }

// Heal reverses Cut.
func (n *Network) Heal(from, to string) { n.setLinkCut(from, to, false) }

func (n *Network) setLinkCut(from, to string, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut[[2]string{from, to}] = cut
	n.updateLinkLocked(from, to)
}

// Isolate cuts all links of the server id in both directions, or restores them.
func (n *Network) Isolate(id string, cut bool) {
	n.mu.Lock()
	var others []string
	for other := range n.transports {
		others = append(others, other)
	}
	n.mu.Unlock()
	for _, other := range others {
		n.setLinkCut(id, other, cut)
		n.setLinkCut(other, id, cut)
	}
}

func (n *Network) reachableNode(from, to string) (*consensus.Node, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cut[[2]string{from, to}] || n.nodes[to] == nil {
		return nil, errCut
	}
	return n.nodes[to], nil
}

// peers calls other Nodes directly.
type peers struct {
	net  *Network
	from string
}

func (p peers) ReadIndex(ctx context.Context, addr string, r consensus.ReadIndexRequest) (consensus.ReadIndexResponse, error) {
	to, err := p.net.reachableNode(p.from, addr)
	if err != nil {
		return consensus.ReadIndexResponse{}, err
	}
	return to.HandleReadIndex(ctx, r)
}

func (p peers) Term(ctx context.Context, addr string, r consensus.TermRequest) (consensus.TermReply, error) {
	to, err := p.net.reachableNode(p.from, addr)
	if err != nil {
		return consensus.TermReply{}, err
	}
	return to.HandleTerm(ctx, r)
}

func (p peers) Replace(ctx context.Context, addr string, r consensus.ReplaceRequest) (consensus.ReplaceReply, error) {
	to, err := p.net.reachableNode(p.from, addr)
	if err != nil {
		return consensus.ReplaceReply{}, err
	}
	return to.HandleReplace(ctx, r)
}
