package model

import (
	"maps"
	"slices"

	"github.com/ctl-sh/ctl/internal/tui/source"
)

// Each response contains new rows. These functions compare their displayed data.

// sameMemberDetails ignores the fields that the model adds.
func sameMemberDetails(a, b *source.Member) bool {
	return sameGossipMember(a, b) && a.ID == b.ID && a.Server == b.Server && a.Build == b.Build && a.Protocol == b.Protocol && a.Datacenter == b.Datacenter
}

// sameService ignores Worst, which is derived from the problems.
func sameService(a, b *source.Service) bool {
	return a.Name == b.Name && a.Kind == b.Kind && a.Instances == b.Instances && a.Passing == b.Passing && a.Warning == b.Warning &&
		a.Critical == b.Critical && a.Maintenance == b.Maintenance && a.Counted == b.Counted && a.FailingNode == b.FailingNode &&
		a.ProxyFor == b.ProxyFor && slices.Equal(a.Tags, b.Tags)
}

// sameNode ignores Worst, too.
func sameNode(a, b *source.Node) bool {
	return a.Name == b.Name && a.ID == b.ID && a.Address == b.Address && a.Datacenter == b.Datacenter && a.Services == b.Services &&
		a.Passing == b.Passing && a.Warning == b.Warning && a.Critical == b.Critical && a.Counted == b.Counted && a.Index == b.Index &&
		a.Maintenance == b.Maintenance && a.MaintenanceReason == b.MaintenanceReason && maps.Equal(a.Meta, b.Meta)
}

// checkRowsEqual also compares the histories: an unchanged one is the same pointer.
func checkRowsEqual(a, b *source.Check) bool { return *a == *b }

func sameInstance(a, b *source.Instance) bool {
	return a.Node == b.Node && a.NodeAddress == b.NodeAddress && a.ID == b.ID && a.Service == b.Service && a.Address == b.Address &&
		a.Port == b.Port && a.Health == b.Health && a.Index == b.Index && slices.Equal(a.Tags, b.Tags) && maps.Equal(a.Meta, b.Meta) &&
		slices.EqualFunc(a.Checks, b.Checks, checkRowsEqual)
}
