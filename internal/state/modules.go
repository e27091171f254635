// Package state lists the modules of the replicated state machine. Each subdirectory holds one resource's tables,
// commands and queries, or the store that they share.
//
// Nothing below this directory uses the network, and code that applies log entries reads no clock and no random
// numbers: every server must compute the same state from the same log.
package state

import (
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/autopilot"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/clusterinfo"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/coordinate"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/lineage"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/state/preparedquery"
	"github.com/ctl-sh/ctl/internal/state/ratelimit"
	"github.com/ctl-sh/ctl/internal/state/session"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/txn"
	"github.com/ctl-sh/ctl/internal/state/virtualip"
)

// Modules returns the tables and commands of all resources. Add a new one at the end: triggers and restore hooks run,
// and snapshots list the tables, in this order.
func Modules() []store.Module {
	return []store.Module{
		autopilot.Module(),
		clusterinfo.Module(),
		catalog.Module(),
		peering.Module(),
		virtualip.Module(),
		kv.Module(),
		session.Module(),
		txn.Module(),
		lineage.Module(),
		preparedquery.Module(),
		ca.Module(),
		configentry.Module(),
		coordinate.Module(),
		acl.Module(),
		ratelimit.Module(),
	}
}
