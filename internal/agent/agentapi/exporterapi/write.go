package exporterapi

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"

	"github.com/ctl-sh/ctl/internal/api"
)

// writeMetrics writes s in the Prometheus text format. What is unknown has no series.
func (s *scrape) writeMetrics(ctx context.Context, out io.Writer) error {
	w := &gaugeWriter{ctx: ctx, out: bufio.NewWriterSize(out, 64<<10)}
	if s.err != nil {
		fmt.Fprintf(w.out, "# Health is unknown: %q\n", s.err.Error())
	}
	w.begin("consul_up", "Whether current health data could be read (1) or not (0).")
	w.add(boolToFloat(s.err == nil))
	if s.leader != nil {
		w.begin("consul_raft_leader", "Whether the responding server knows a leader (1) or not (0).")
		w.add(boolToFloat(*s.leader != ""))
	}
	if s.peers != nil {
		w.begin("consul_raft_peers", "Number of servers in the Raft configuration.")
		w.add(float64(len(s.peers)))
	}
	if s.resolved {
		s.writeMembers(w)
	}
	if s.err == nil || s.filtered {
		w.begin("consul_results_filtered_by_acls", "Whether ACLs hide any node or service from the scraper (1) or not (0).")
		w.add(boolToFloat(s.filtered))
	}
	if s.err == nil {
		s.writeInstances(w)
		s.writeChecks(w)
	}
	if w.err != nil {
		return w.err
	}
	return w.out.Flush()
}

func (s *scrape) writeMembers(w *gaugeWriter) {
	const statuses = " member: 1 alive, 2 leaving, 3 left, 4 failed."
	w.begin("consul_serf_lan_members", "Number of LAN gossip members, in any state.")
	w.add(float64(len(s.lan)))
	w.begin("consul_serf_lan_member_status", "Status of a LAN gossip"+statuses, "member")
	for _, m := range s.lan {
		w.add(float64(m.Status), m.Name)
	}
	w.begin("consul_serf_wan_member_status", "Status of a WAN gossip"+statuses, "dc", "member")
	for _, m := range s.wan {
		w.add(float64(m.Status), strings.ToValidUTF8(m.Tags["dc"], "?"), m.Name)
	}
}

func (s *scrape) writeInstances(w *gaugeWriter) {
	services := map[string]bool{}
	w.begin("consul_catalog_service_node_healthy", "Whether all checks of an instance and its node pass (1) or not (0).",
		"node", "service_id", "service_name")
	for _, n := range s.nodes {
		for _, in := range n.Instances {
			services[in.Service] = true
			w.add(boolToFloat(in.Healthy), n.Name, in.ID, in.Service)
		}
	}
	w.begin("consul_catalog_services", "Number of distinct service names in the catalog.")
	w.add(float64(len(services)))
	w.begin("consul_service_tag", "A tag of a service instance. The value is always 1.", "node", "service_id", "tag")
	for _, n := range s.nodes {
		for _, in := range n.Instances {
			for _, tag := range in.Tags {
				w.add(1, n.Name, in.ID, tag)
			}
		}
	}
}

func (s *scrape) writeChecks(w *gaugeWriter) {
	statuses := []string{api.Critical, api.Maintenance, api.Passing, api.Warning}
	// A maintenance check also counts as critical, as it does in the catalog.
	hasStatus := func(c api.ExportedCheck, status string) float64 {
		return boolToFloat(c.Status == status || status == api.Maintenance && api.IsMaintenanceCheck(c.ID))
	}
	forEachCheck := func(ofService bool, fn func(node string, c api.ExportedCheck)) {
		for _, n := range s.nodes {
			for _, c := range n.Checks {
				if ofService == (c.ServiceID != "") {
					fn(n.Name, c)
				}
			}
		}
	}
	w.begin("consul_health_node_status", "Whether a node check has this status (1) or not (0).", "check", "node", "status")
	forEachCheck(false, func(node string, c api.ExportedCheck) {
		for _, status := range statuses {
			w.add(hasStatus(c, status), c.ID, node, status)
		}
	})
	w.begin("consul_health_service_status", "Whether a service check has this status (1) or not (0).",
		"check", "node", "service_id", "service_name", "status")
	forEachCheck(true, func(node string, c api.ExportedCheck) {
		for _, status := range statuses {
			w.add(hasStatus(c, status), c.ID, node, c.ServiceID, c.Service, status)
		}
	})
	w.begin("consul_service_checks", "The name of a service check. The value is always 1.",
		"check_id", "check_name", "node", "service_id", "service_name")
	forEachCheck(true, func(node string, c api.ExportedCheck) { w.add(1, c.ID, c.Name, node, c.ServiceID, c.Service) })
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// gaugeWriter encodes gauges one series at a time. A registry would hold all of them in memory, which takes more than a
// gigabyte for a large catalog.
type gaugeWriter struct {
	ctx context.Context // ends the output early
	out *bufio.Writer
	err error // the first error; nothing is written after it

	family *dto.MetricFamily // has one series, which add overwrites
	text   bytes.Buffer
}

// begin starts a gauge. It is omitted unless add is called.
func (w *gaugeWriter) begin(name, help string, labels ...string) {
	series := &dto.Metric{Gauge: &dto.Gauge{Value: new(float64)}}
	for _, l := range labels {
		series.Label = append(series.Label, &dto.LabelPair{Name: &l, Value: new(string)})
	}
	w.family = &dto.MetricFamily{Name: &name, Help: &help, Type: dto.MetricType_GAUGE.Enum(), Metric: []*dto.Metric{series}}
}

// add writes a series of the current gauge, with a value for each of its labels.
func (w *gaugeWriter) add(value float64, labels ...string) {
	if w.err == nil {
		w.err = w.ctx.Err()
	}
	if w.err != nil {
		return
	}
	series := w.family.Metric[0]
	*series.Gauge.Value = value
	for i, l := range labels {
		*series.Label[i].Value = l
	}
	w.text.Reset()
	if _, w.err = expfmt.MetricFamilyToText(&w.text, w.family); w.err != nil {
		return
	}
	text := w.text.Bytes()
	if w.family.Help == nil {
		_, text, _ = bytes.Cut(text, []byte("\n")) // only the first series has the HELP and TYPE lines
	}
	w.family.Help = nil
	_, w.err = w.out.Write(text)
}
