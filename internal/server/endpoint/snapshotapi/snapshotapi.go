// Package snapshotapi contains the route /v1/snapshot, which saves the state of a datacenter to an archive and
// restores it.
//
// The agent that is asked exchanges the archive in pieces with a server, through the same calls as any other
// request, so that it works from each agent and for each datacenter:
//
//	save:    begin, read..., until a piece is empty
//	restore: begin, write..., finish, until the restore has ended
//
// The leader also saves snapshots on a schedule; see package backup.
//
// No agent keeps a whole archive in memory. A server that restores one stores it in a file first, and checks all of
// it before anything changes.
//
// Source: the public documentation of the snapshot HTTP API.
package snapshotapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/snapshot"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/backup"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Config contains what the edge needs to know about its agent.
type Config struct {
	// Own is the HTTP API of this agent.
	Own client.Transport
	// Dir is the directory for archives that are being restored; empty is the system's directory for temporary
	// files.
	Dir string
	// Describe fills the members of an archive's description that concern Raft.
	Describe func(*snapshot.Meta)
	// Recovery returns the generation of this server's last recovery from raft/peers.json, or 0.
	Recovery func() uint64
	// Schedule saves snapshots while this server leads.
	Schedule *backup.Scheduler
}

type api struct {
	endpoint.Deps
	Config
	own      *client.Client
	archives archives
}

// New returns the edge.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	if d.Logger != nil {
		d.Logger = d.Logger.With(logging.KeyComponent, "agent.snapshots")
	}
	a := &api{Deps: d, Config: c, own: client.New(c.Own)}
	return endpoint.Endpoint{Routes: a.routes(), Tasks: []leader.Task{
		{Name: "abandoned restores", Run: a.discard},
		{Name: "recovery", Run: a.followRecovery},
		{Name: "scheduled snapshots", Run: a.saveScheduled},
	}}
}

// The internal routes.
const (
	savePath    = "/v1/internal/snapshot/save"
	restorePath = "/v1/internal/snapshot/restore"
)

// pieceBytes is the size of the pieces.
const pieceBytes = 1 << 20

func (a *api) routes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodGet, Pattern: "/v1/snapshot", Where: httpapi.Local, Handle: a.save},
		{Method: http.MethodPut, Pattern: "/v1/snapshot", Where: httpapi.Local, Handle: a.restore, StreamBody: true},
		{Method: http.MethodGet, Pattern: schedulePath, Where: httpapi.Leader, Handle: a.scheduled},
		{Method: http.MethodPut, Pattern: savePath, Where: httpapi.Leader, WhereOf: freshness, Internal: true, ClientAgents: true, Handle: a.beginSave},
		{Method: http.MethodGet, Pattern: savePath + "/{id}", Where: httpapi.Leader, WhereOf: freshness, Internal: true, ClientAgents: true, Handle: a.read},
		{Method: http.MethodPut, Pattern: restorePath, Where: httpapi.Leader, Internal: true, ClientAgents: true, Handle: a.beginRestore},
		{Method: http.MethodPut, Pattern: restorePath + "/{id}", Where: httpapi.Leader, Internal: true, ClientAgents: true, Handle: a.write, RawBody: true, MaxBody: 2 * pieceBytes},
		{Method: http.MethodPut, Pattern: restorePath + "/{id}/finish", Where: httpapi.Leader, Internal: true, ClientAgents: true, Handle: a.finish},
	}
}

// freshness returns the place at which a state is saved: any server if the client accepts an old one.
func freshness(r *httpapi.Request) httpapi.Where {
	if r.Has("any") {
		return httpapi.Server
	}
	return httpapi.Leader
}

// begun is the response to the first request of a save or restore.
type begun struct {
	ID          string
	Index       uint64
	KnownLeader bool
	LastContact time.Duration
}

func (a *api) save(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	authz.Delegate(ctx) // to the internal routes
	o := client.Options{Token: r.Options.Token, Datacenter: r.Options.Datacenter, Query: url.Values{}}
	if r.Has("stale") {
		o.Query.Set("any", "")
	}
	var b begun
	if _, err := a.own.Put(ctx, savePath, o, nil, &b); err != nil {
		return nil, bare(err)
	}
	header := http.Header{
		"X-Consul-Index": {strconv.FormatUint(b.Index, 10)}, "X-Consul-Knownleader": {strconv.FormatBool(b.KnownLeader)},
		"X-Consul-Lastcontact": {strconv.FormatInt(b.LastContact.Milliseconds(), 10)},
	}
	return &httpapi.Response{Header: header, ContentType: httpapi.GzipType, Stream: func(ctx context.Context, w io.Writer) error {
		for offset := 0; ; {
			o.Query.Set("offset", strconv.Itoa(offset))
			answer, err := a.own.Get(ctx, savePath+"/"+b.ID, o, nil)
			if err != nil || len(answer.Body) == 0 {
				return err
			}
			if _, err := w.Write(answer.Body); err != nil {
				return err
			}
			offset += len(answer.Body)
		}
	}}, nil
}

func (a *api) restore(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	authz.Delegate(ctx) // to the internal routes
	o := client.Options{Token: r.Options.Token, Datacenter: r.Options.Datacenter, Query: url.Values{}}
	var b begun
	if _, err := a.own.Put(ctx, restorePath, o, nil, &b); err != nil {
		return nil, unchanged(err)
	}
	path, piece := restorePath+"/"+b.ID, make([]byte, pieceBytes)
	for offset, more := 0, true; more; {
		n, err := io.ReadFull(r.Reader, piece)
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			more = false
		case err != nil:
			return nil, failure.Newf(failure.BadRequest, "the archive is incomplete, received %d bytes: %w; nothing was done", offset+n, err)
		}
		o.Query.Set("offset", strconv.Itoa(offset))
		if _, err := a.own.Put(ctx, path, o, json.RawMessage(piece[:n]), nil); err != nil {
			return nil, unchanged(err)
		}
		offset += n
	}
	o.Query.Del("offset")
	for {
		var done bool
		_, err := a.own.Put(ctx, path+"/finish", o, nil, &done)
		if failure.Is(err, failure.OutcomeUnknown) {
			return nil, failure.Newf(failure.OutcomeUnknown, "the leader failed during the restore: the state is either the old or the restored one; repeat the restore: %w", bare(err))
		}
		if err != nil || done {
			return &httpapi.Response{}, bare(err)
		}
	}
}

// unchanged returns the error of a request before the restore began.
func unchanged(err error) error {
	if failure.Is(err, failure.OutcomeUnknown) {
		return failure.Newf(failure.Unavailable, "the leader failed before the restore began; nothing was changed, repeat it: %w", bare(err))
	}
	return bare(err)
}

// bare removes the status from the text of an error, because the response has one. The text of a refused archive is
// that of Consul.
func bare(err error) error {
	if s := (*client.StatusError)(nil); errors.As(err, &s) {
		return failure.New(failure.KindOf(err), s.Text)
	}
	return err
}

// offset returns the parameter with the position of a piece.
func offset(r *httpapi.Request) (int64, error) {
	n, err := strconv.ParseInt(r.Query.Get("offset"), 10, 64)
	if err != nil {
		return 0, failure.Wrap(failure.BadRequest, fmt.Errorf("offset: %w", err))
	}
	return n, nil
}
