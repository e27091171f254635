package top

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// Row is a group of requests, prepared for display.
type Row struct {
	api.TopRow `yaml:",inline"`

	id      string
	seconds float64
	dns     bool        // the row has only DNS queries
	limits  []api.Limit // the limits on its token and node

	limitsUnknown bool
}

// ID returns a name that identifies the row within its report.
func (r *Row) ID() string { return r.id }

// Report is a sample prepared for display, on the page or by `ctl top`.
type Report struct {
	Rows []*Row
	// Total has all requests, and Other those that are not in Rows.
	Total, Other *Row
	// Warnings say what is missing from the report, and why. They have no control characters.
	Warnings []string

	hasTokens bool // ACLs are enabled
}

// permissionsForNames maps each grouping to the permissions that reveal its hidden names.
var permissionsForNames = map[string]string{
	api.TopByCaller:  "acl:read and node:read",
	api.TopByToken:   "acl:read",
	api.TopByNode:    "node:read",
	api.TopByAddress: "node:read",
	api.TopByKey:     "key:read on the prefix",
	api.TopByService: "service:read",
}

// NewReport returns the report for the first maxRows rows of a sample; 0 means all rows.
func NewReport(top *source.Top, maxRows int) *Report {
	sample, rows := &top.Sample, top.Sample.Rows
	report := &Report{Total: &Row{TopRow: api.TopRow{Usage: sample.Total}, seconds: sample.Seconds}}
	report.hasTokens = slices.ContainsFunc(rows, func(r api.TopRow) bool { return r.Token != "" || r.Hidden })
	if maxRows > 0 {
		rows = rows[:min(maxRows, len(rows))]
	}
	var listed api.Usage
	seen := map[api.UsageKey]int{}
	for _, r := range rows {
		row := &Row{TopRow: r, seconds: sample.Seconds, limitsUnknown: top.LimitsError != "" || r.Hidden}
		names := []string{r.Token, r.Node, r.Address, r.Route, r.KeyPrefix, r.Service}
		row.id = strings.Join(slices.DeleteFunc(names, func(s string) bool { return s == "" }), " ")
		if seen[r.UsageKey]++; r.Hidden { // hidden rows can have equal keys
			row.id = strings.TrimSpace(fmt.Sprintf("%s (hidden %d)", row.id, seen[r.UsageKey]))
		}
		row.id = cmp.Or(row.id, "(none)")
		// With ACLs, every HTTP request has a token.
		row.dns = r.Route == api.DNSRoute || groupsByToken(sample.By) && report.hasTokens && r.Token == "" &&
			!r.Hidden && r.Address != api.AgentAddress
		for _, l := range top.Limits {
			if slices.ContainsFunc(row.limitTargets(), func(t api.LimitTarget) bool {
				return strings.EqualFold(t.Token, l.Token) && strings.EqualFold(t.Node, l.Node)
			}) {
				row.limits = append(row.limits, l)
			}
		}
		report.Rows = append(report.Rows, row)
		listed.Add(r.Usage)
	}
	report.Other = &Row{TopRow: api.TopRow{Usage: subtractUsage(sample.Total, listed)}, seconds: sample.Seconds}
	if load := sample.Total.Load(); load > 0 {
		report.Total.Share, report.Other.Share = 1, report.Other.Load()/load
	}
	report.addWarnings(top)
	return report
}

func (r *Report) addWarnings(top *source.Top) {
	warn := func(text string) { r.Warnings = append(r.Warnings, ui.Sanitize(text)) }
	if missing := top.Sample.MissingServers; len(missing) > 0 {
		warn("Partial results: requests handled by or reported to " + strings.Join(missing, ", ") +
			" are missing (server unreachable or running an older version).")
	}
	if slices.ContainsFunc(r.Rows, func(r *Row) bool { return r.Hidden }) {
		warn("Some names are hidden. To see them, use a token with " + permissionsForNames[top.Sample.By] + ".")
	}
	if top.LimitsError != "" {
		warn("Cannot read the rate limits: " + top.LimitsError)
	}
}

func groupsByToken(by string) bool { return by == api.TopByCaller || by == api.TopByToken }

// subtractUsage returns u minus v. No count is less than zero.
func subtractUsage(u, v api.Usage) api.Usage {
	return api.Usage{
		Reads:      u.Reads - min(u.Reads, v.Reads),
		Writes:     u.Writes - min(u.Writes, v.Writes),
		Bytes:      u.Bytes - min(u.Bytes, v.Bytes),
		Blocking:   u.Blocking - min(u.Blocking, v.Blocking),
		Rejections: u.Rejections - min(u.Rejections, v.Rejections),
	}
}

// limitTargets returns the token and the node on which a limit would slow down the row's requests.
func (r *Row) limitTargets() (targets []api.LimitTarget) {
	if r.dns {
		return nil
	}
	if r.hasAccessorID() {
		targets = append(targets, api.LimitTarget{Token: r.Token})
	}
	if r.Node != "" {
		targets = append(targets, api.LimitTarget{Node: r.Node})
	}
	return targets
}

func (r *Row) hasAccessorID() bool { return api.IsAccessorID(r.Token) }

// perSecond converts a count to a rate.
func (r *Row) perSecond(count float64) float64 {
	if r.seconds <= 0 {
		return 0
	}
	return count / r.seconds
}

// nameCell returns the cell for a name, which is "" if it is hidden or does not apply.
func (r *Row) nameCell(name string) ui.Cell {
	switch {
	case name != "":
		return ui.Cell{Text: name}
	case r.Hidden:
		return ui.Cell{Text: "(hidden)", Level: ui.Faint}
	}
	return ui.Cell{Text: "(none)", Level: ui.Faint}
}

func (r *Row) tokenCell() ui.Cell {
	switch {
	case r.dns:
		return ui.Cell{Text: "(DNS)"}
	case r.Token == api.UnknownToken:
		return ui.Cell{Text: "(invalid token)"}
	case r.Token == api.CredentialToken:
		return ui.Cell{Text: "(credential)"}
	case r.Token == api.AnonymousAccessorID:
		return ui.Cell{Text: "(anonymous)"}
	}
	return r.nameCell(cmp.Or(strings.TrimSpace(r.Description), r.Token))
}

func (r *Row) addressCell() ui.Cell {
	switch r.Address {
	case api.AgentAddress:
		return ui.Cell{Text: "(agent itself)"}
	case "unix":
		return ui.Cell{Text: "(Unix socket)"}
	}
	return r.nameCell(r.Address)
}

// limitCell shows the row's lowest limit.
func (r *Row) limitCell() ui.Cell {
	if len(r.limits) == 0 && r.limitsUnknown {
		return ui.Cell{Text: "?", Level: ui.Faint}
	} else if len(r.limits) == 0 {
		return ui.Cell{Text: "-", Level: ui.Faint}
	}
	lowest := slices.MinFunc(r.limits, func(a, b api.Limit) int { return cmp.Compare(a.Rate, b.Rate) })
	return ui.Cell{Text: source.FormatLimitRate(lowest.Rate) + "/s", Level: ui.Warning}
}

func (r *Row) accessorCell() ui.Cell {
	if !r.hasAccessorID() {
		return ui.Cell{Text: "-", Level: ui.Faint}
	}
	return ui.Cell{Text: r.Token}
}

// usageCell returns the cell for one of [api.TopColumns]: the share of the load, or a rate per second.
func (r *Row) usageCell(column string) ui.Cell {
	rate := r.perSecond(r.Column(column))
	switch {
	case column == "load":
		return ui.Cell{Text: r.FormatShare()}
	case column == "bytes":
		units := []string{"B", "KiB", "MiB", "GiB"}
		for ; rate >= 999.5 && len(units) > 1; rate /= 1024 {
			units = units[1:]
		}
		return ui.Cell{Text: formatNumber(rate) + " " + units[0]}
	case rate == 0:
		return ui.Cell{Text: "0", Level: ui.Faint}
	case column == "rejections":
		return ui.Cell{Text: formatNumber(rate), Level: ui.Warning}
	}
	return ui.Cell{Text: formatNumber(rate)}
}

// FormatShare returns the row's share of the load as a percentage.
func (r *Row) FormatShare() string { return formatNumber(100*r.Share) + "%" }

// FormatRates returns the row's rates per second as one phrase.
func (r *Row) FormatRates() string {
	rate := func(column string) string { return r.usageCell(column).Text }
	return fmt.Sprintf("%s reads, %s writes, %s, %s blocking, %s rejected",
		rate("reads"), rate("writes"), rate("bytes"), rate("blocking"), rate("rejections"))
}

// formatNumber formats v with one decimal if it is below 10. Only zero is shown as 0.
func formatNumber(v float64) string {
	switch {
	case v == 0 || v >= 9.95:
		return strconv.FormatFloat(v, 'f', 0, 64)
	case v < 0.05:
		return "<0.1"
	}
	return strconv.FormatFloat(v, 'f', 1, 64)
}

// usageTitles maps [api.TopColumns] to their titles.
var usageTitles = map[string]string{
	"load":       "Load",
	"reads":      "Reads",
	"writes":     "Writes",
	"bytes":      "Bytes",
	"blocking":   "Blocking",
	"rejections": "Rejected",
}

// NameColumns returns the columns that identify the rows of a grouping.
func NameColumns(by string) []ui.Column[Row] {
	column := func(title string, cell func(*Row) ui.Cell) ui.Column[Row] {
		return ui.Column[Row]{Title: title, Cell: cell, Elastic: true, MinWidth: 15, Max: 80}
	}
	token, address := column("Token", (*Row).tokenCell), column("Address", (*Row).addressCell)
	node := column("Node", func(r *Row) ui.Cell { return r.nameCell(r.Node) })
	switch by {
	case api.TopByToken:
		return []ui.Column[Row]{token}
	case api.TopByNode:
		return []ui.Column[Row]{node}
	case api.TopByAddress:
		return []ui.Column[Row]{node, address}
	case api.TopByRoute:
		return []ui.Column[Row]{column("Route", func(r *Row) ui.Cell { return r.nameCell(r.Route) })}
	case api.TopByKey:
		return []ui.Column[Row]{column("Key prefix", func(r *Row) ui.Cell { return r.nameCell(r.KeyPrefix) })}
	case api.TopByService:
		return []ui.Column[Row]{column("Service", func(r *Row) ui.Cell { return r.nameCell(r.Service) })}
	}
	token.Max, token.MinWidth, address.Drop = 40, 14, 1
	return []ui.Column[Row]{token, node, address}
}

// dropOrder maps [api.TopColumns] to their [ui.Column.Drop]. The details pane shows the columns that do not fit.
var dropOrder = map[string]int{"reads": 2, "writes": 2, "bytes": 3, "rejections": 4, "blocking": 5}

// UsageColumns returns a column for each of [api.TopColumns]. A narrow screen never drops the one named sortBy.
func UsageColumns(sortBy string) (columns []ui.Column[Row]) {
	for _, name := range api.TopColumns {
		c := ui.Column[Row]{
			Title:   usageTitles[name],
			Right:   true,
			Cell:    func(r *Row) ui.Cell { return r.usageCell(name) },
			Compare: func(a, b *Row) int { return cmp.Compare(a.Column(name), b.Column(name)) },
		}
		if name != sortBy {
			c.Drop = dropOrder[name]
		}
		columns = append(columns, c)
	}
	return columns
}

// LimitColumns returns the columns for a grouping's rate limits and for the AccessorID that `ctl limit` requires.
func LimitColumns(by string) (columns []ui.Column[Row]) {
	if groupsByToken(by) || by == api.TopByNode || by == api.TopByAddress {
		columns = append(columns, ui.Column[Row]{Title: "Limit", Right: true, Cell: (*Row).limitCell})
	}
	if groupsByToken(by) {
		columns = append(columns, ui.Column[Row]{Title: "AccessorID", Wide: true, Cell: (*Row).accessorCell})
	}
	return columns
}
