package local

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/checks"
	"github.com/ctl-sh/ctl/internal/agent/local/journal"
)

// registrationsFile is the file in the data directory with the registrations from the HTTP API and
// the results of TTL checks.
const registrationsFile = "registrations"

// HasRegistrations reports whether a data directory may hold registrations.
func HasRegistrations(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, registrationsFile))
	return dir != "" && !errors.Is(err, fs.ErrNotExist)
}

// A key of the file is one of these letters and an id.
const (
	keyService = "s"
	keyCheck   = "c"
	keyTTL     = "t"
)

// savedService is a service on disk. Untold is whether the catalog has not acknowledged it.
type savedService struct {
	Token   string
	Service *Service
	Source  string
	Untold  bool `json:",omitempty"`
	// LocallyRegisteredAsSidecar has the name that it has in the files of Consul.
	LocallyRegisteredAsSidecar bool `json:",omitempty"`
}

// savedCheck is a check on disk. Untold has the same meaning as in savedService.
type savedCheck struct {
	Check   *Check
	ChkType *checks.Definition
	Token   string
	Source  string
	Untold  bool `json:",omitempty"`
}

// savedTTL is the last result of a TTL check on disk. Expires is a Unix time.
type savedTTL struct {
	CheckID string
	Output  string
	Status  string
	Expires int64
}

const sourceRemote = "remote"

// disk writes registrations to the data directory. Without a directory it does nothing.
type disk struct {
	dir     string
	log     *slog.Logger
	file    file         // nil before open
	waiting atomic.Int32 // number of goroutines that wait for a flush
}

// file has the methods of *journal.Journal that disk uses.
type file interface {
	Append(records ...journal.Record) (journal.Mark, error)
	Flush(m journal.Mark) error
	Compact()
	Close() error
}

var errNotLoaded = errors.New("the registrations in the data directory have not been loaded yet")

// write appends changes to the file, either all or none. They survive a power failure once flush
// has returned for the mark.
func (d *disk) write(records []journal.Record) (journal.Mark, error) {
	switch {
	case d.dir == "" || len(records) == 0:
		return 0, nil
	case d.file == nil:
		return 0, errNotLoaded
	}
	return d.file.Append(records...)
}

// flush returns when all data before the mark survives a power failure. If meanwhile is not nil,
// flush calls it during the flush, and also waits for it. If other goroutines already wait for a
// flush, flush calls meanwhile after the flush instead, and only if that succeeds. All goroutines
// then continue at the same time, and their changes reach the catalog in one request.
func (d *disk) flush(m journal.Mark, meanwhile func()) error {
	if meanwhile == nil {
		meanwhile = func() {}
	}
	if d.file == nil || m == 0 {
		meanwhile()
		return nil
	}
	if d.waiting.Add(1) > 1 {
		err := d.file.Flush(m)
		d.waiting.Add(-1)
		if err == nil {
			meanwhile()
		}
		return err
	}
	flushed := make(chan error, 1)
	go func() { // the code below waits for it
		err := d.file.Flush(m)
		d.waiting.Add(-1)
		flushed <- err
	}()
	meanwhile()
	return <-flushed
}

func (d *disk) close() error {
	if d.file == nil {
		return nil
	}
	return d.file.Close()
}

func record(kind, id string, v any) (journal.Record, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return journal.Record{}, fmt.Errorf("keep %s: %w", id, err)
	}
	return journal.Record{Key: kind + id, Value: b}, nil
}

func (i *instance) record() (journal.Record, error) {
	row := *i.row
	row.Proxy = i.registered
	return record(keyService, i.row.ID, savedService{Token: i.token, Service: &row, Source: sourceRemote, Untold: i.persistedPending, LocallyRegisteredAsSidecar: i.sidecar})
}

func (c *check) record() (journal.Record, error) {
	return record(keyCheck, c.row.CheckID, savedCheck{Check: c.row, ChkType: c.def, Token: c.token, Source: sourceRemote, Untold: c.persistedPending})
}

// withoutService and withoutCheck return the records that delete one from the file.
func withoutService(id string) []journal.Record { return []journal.Record{{Key: keyService + id}} }

func withoutCheck(id string) []journal.Record {
	return []journal.Record{{Key: keyCheck + id}, {Key: keyTTL + id}}
}

// records returns the records for a registration of i, which may be nil, and checks. Definitions
// from configuration files are not written; they delete earlier registrations with the same id.
func (d *disk) records(i *instance, list map[string]*check) ([]journal.Record, error) {
	if d.dir == "" {
		return nil, nil
	}
	var records []journal.Record
	switch {
	case i == nil:
	case i.source != FromAPI:
		records = withoutService(i.row.ID)
	default:
		r, err := i.record()
		if err != nil {
			return nil, err
		}
		records = append(records, r)
	}
	for id, c := range list {
		if c.source != FromAPI {
			records = append(records, withoutCheck(id)...)
			continue
		}
		r, err := c.record()
		if err != nil {
			return nil, err
		}
		records = append(records, r)
	}
	return records, nil
}

// without returns the records that delete a selection.
func (r *registry) without(all selection) (records []journal.Record) {
	for _, id := range all.services {
		records = append(records, withoutService(id)...)
		for checkID := range r.ofService[id] {
			records = append(records, withoutCheck(checkID)...)
		}
	}
	for _, id := range all.checks {
		records = append(records, withoutCheck(id)...)
	}
	return records
}

// outdated returns copies of the registrations that are pending in the file but not in memory, or
// the reverse, and marks them as written. It locks mu.
func (r *registry) outdated() (services []instance, list []check) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.persistedPending = false
	for id, i := range r.services {
		if i.source == FromAPI && i.persistedPending == r.sync.State(serviceKey(id)).Acknowledged() {
			i.persistedPending = !i.persistedPending
			services = append(services, *i)
		}
		r.persistedPending = r.persistedPending || i.persistedPending
	}
	for id, c := range r.checks {
		if c.source == FromAPI && c.persistedPending == r.sync.State(checkKey(id)).Acknowledged() {
			c.persistedPending = !c.persistedPending
			list = append(list, *c)
		}
		r.persistedPending = r.persistedPending || c.persistedPending
	}
	return services, list
}

// ttlResult returns the record for the last result of a TTL check, or nil. The same result is only
// written again after half of its time, and is valid on disk for that much longer, so that
// thousands of passing checks cause few writes. It locks mu.
func (r *registry) ttlResult(id string, differs bool, now time.Time) *savedTTL {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.checks[id]
	if c == nil || c.def == nil {
		return nil
	}
	ttl := time.Duration(c.def.TTL)
	if !differs && now.Sub(c.saved) < ttl/2 {
		return nil
	}
	c.saved = now
	return &savedTTL{CheckID: id, Output: c.row.Output, Status: c.row.Status, Expires: now.Add(ttl + ttl/2).Unix()}
}
