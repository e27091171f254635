// Package virtualip assigns virtual IPs to mesh services. Transparent proxies recognize a service by them.
//
// Each service gets an automatic address when its first proxy is registered or its first config entry is written. It
// keeps the address permanently, even while it has no instances, because clients may know the address. Manual addresses
// come from another system, such as Kubernetes. An address belongs to at most one service.
//
// Source: the public documentation of transparent proxies.
package virtualip

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Command types of the log. Numbers are never reused.
const (
	TypeAssign  uint8 = 140
	TypeReplace uint8 = 141
)

// TableServices is the name of the table.
const TableServices = "virtual-ips"

// byManualIP is the index of the services by their manual addresses.
const byManualIP = "manual"

// rowKey returns the key of a row in the index "id".
func rowKey(r *Row) string { return strings.ToLower(r.Service) }

// Automatic addresses come from 240.0.0.0/4, excluding the first and last address.
const (
	firstAddress = 240 << 24
	maxNumber    = 1<<28 - 2
)

// assignedCounter is the name of the counter of automatic addresses.
const assignedCounter = "virtualip.assigned"

// Module returns the virtual IP table and commands.
func Module() store.Module {
	return store.Module{
		Name: "virtualip",
		Tables: []store.Table{{
			Schema: &store.TableSchema{Name: TableServices, Indexes: map[string]*store.IndexSchema{
				store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.FoldKey(func(r *Row) string { return r.Service })},
				byManualIP:    store.ValueIndex(byManualIP, func(r *Row) []string { return r.Manual }, rowKey),
			}},
			New: func() codec.Message { return new(Row) },
		}},
		Commands: []store.Command{
			store.NewCommand(TypeAssign, "virtualip.assign", applyAssignAutomaticIPs).WithFormat(3),
			store.NewCommand(TypeReplace, "virtualip.replace", applyReplaceManualIPs).WithFormat(3),
		},
		// Clients may still know an address that was assigned after the backup, so no other service may get it.
		OnRestore: func(tx *store.WriteTxn, from store.RestoreSources) error {
			from.KeepHigherCounter(tx, assignedCounter)
			return nil
		},
	}
}

// AutomaticIP returns the automatic address.
func (r *Row) AutomaticIP() string {
	ip := firstAddress + r.Number
	return fmt.Sprintf("%d.%d.%d.%d", ip>>24, ip>>16&0xff, ip>>8&0xff, ip&0xff)
}

// Get returns the addresses of a service, or nil if it has none.
func Get(ws store.WatchSet, tx *store.Txn, service string) (*Row, query.Result, error) {
	watch, row, err := tx.FirstWatch(TableServices, store.IndexID, service)
	if err != nil {
		return nil, query.Result{}, fmt.Errorf("read table %s: %w", TableServices, err)
	}
	ws.Add(watch)
	found, _ := row.(*Row)
	return found, query.Result{Index: store.MaxIndex(tx, TableServices), Found: found != nil}, nil
}

// List returns the addresses of all services.
func List(ws store.WatchSet, tx *store.Txn) ([]*Row, query.Result, error) {
	it, err := tx.Get(TableServices, store.IndexID)
	if err != nil {
		return nil, query.Result{}, fmt.Errorf("read table %s: %w", TableServices, err)
	}
	ws.Add(it.WatchCh())
	rows := store.Collect[Row](it)
	return rows, query.Result{Index: store.MaxIndex(tx, TableServices), Found: len(rows) > 0}, nil
}

// CanAssign reports whether the table can store a service with this name. Config entries can name services with longer
// ones.
func CanAssign(service string) bool {
	return service != "" && len(strings.ToLower(service)) <= store.MaxKeyBytes
}

// applyAssignAutomaticIPs applies an Assignment. It has no result.
func applyAssignAutomaticIPs(tx *store.WriteTxn, a *Assignment) (any, error) {
	for _, service := range a.Services {
		if _, err := getOrAssign(tx, service); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// getOrAssign returns the row of a service, and creates it if there is none.
func getOrAssign(tx *store.WriteTxn, service string) (*Row, error) {
	row, _, err := Get(nil, tx.Txn, service)
	if err != nil || row != nil {
		return row, err
	}
	number := tx.AddToCounter(assignedCounter, 1)
	if number > maxNumber {
		return nil, failure.New(failure.Invalid, "no virtual IPs are available")
	}
	row = &Row{Service: service, Number: uint32(number), CreateIndex: tx.Index, ModifyIndex: tx.Index}
	return row, tx.Put(TableServices, row)
}

// applyReplaceManualIPs applies a Replacement. The result is a list of the services that lost an address.
func applyReplaceManualIPs(tx *store.WriteTxn, r *Replacement) (any, error) {
	target, err := getOrAssign(tx, r.Service)
	if err != nil {
		return nil, err
	}
	var holders []*Row
	for _, ip := range r.Manual {
		it, err := tx.Get(TableServices, byManualIP, ip)
		if err != nil {
			return nil, fmt.Errorf("read table %s: %w", TableServices, err)
		}
		holders = append(holders, store.Collect[Row](it)...)
	}
	slices.SortFunc(holders, func(a, b *Row) int { return strings.Compare(rowKey(a), rowKey(b)) })
	var unassigned []string
	for _, row := range slices.Compact(holders) {
		if row == target {
			continue
		}
		remaining := slices.DeleteFunc(slices.Clone(row.Manual), func(ip string) bool { return slices.Contains(r.Manual, ip) })
		unassigned = append(unassigned, row.Service)
		if err := putManualIPs(tx, row, remaining); err != nil {
			return nil, err
		}
	}
	return unassigned, putManualIPs(tx, target, r.Manual)
}

func putManualIPs(tx *store.WriteTxn, old *Row, manual []string) error {
	if slices.Equal(old.Manual, manual) {
		return nil
	}
	if len(manual) == 0 {
		manual = nil // as after loading a snapshot
	}
	row := *old
	row.Manual, row.ModifyIndex = manual, tx.Index
	return tx.Put(TableServices, &row)
}
