package metrics

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Protocol is the protocol of a metrics server.
type Protocol string

// Sink protocols. All of them send one value per line.
const (
	Statsd    Protocol = "statsd"    // over UDP
	Statsite  Protocol = "statsite"  // over TCP
	DogStatsD Protocol = "dogstatsd" // over UDP or a unix socket, with labels as tags
)

// Sink is a metrics server that receives the values of every interval.
type Sink struct {
	Protocol Protocol
	// Address is host:port or, for DogStatsD, unix:// and a path.
	Address string
	// Tags are sent with every value, but only to DogStatsD.
	Tags []string
}

const (
	// maxPacketBytes is the maximum size of a datagram, so that it fits into a usual MTU.
	maxPacketBytes = 1400
	// sendTimeout bounds the time for sending one interval to a server.
	sendTimeout = 2 * time.Second
)

// sinkSender sends every interval to one server. Counters and gauges are sent unchanged. A sample is
// sent as its mean with the rate 1/count, so that counts and sums on the server are correct; its
// minimum and maximum are not.
type sinkSender struct {
	Sink
	log     *slog.Logger // nil logs nothing
	failing bool         // the last attempt failed, which was logged
}

// sendAndLogFailure sends one interval. It opens a new connection each time, because the address of the server
// may have changed.
func (s *sinkSender) sendAndLogFailure(ctx context.Context, snap *Snapshot) {
	err := s.dialAndWriteSnapshot(ctx, snap)
	if s.log != nil && (err != nil) != s.failing {
		if err != nil {
			s.log.Warn("failed to send metrics, will retry at the next interval", "protocol", string(s.Protocol), "address", s.Address, "error", err)
		} else {
			s.log.Info("resumed sending metrics", "protocol", string(s.Protocol), "address", s.Address)
		}
	}
	s.failing = err != nil
}

// networkAndAddress returns the network and address for net.Dial.
func (s *Sink) networkAndAddress() (network, address string) {
	if path, ok := strings.CutPrefix(s.Address, "unix://"); ok && s.Protocol == DogStatsD {
		return "unixgram", path
	}
	if s.Protocol == Statsite {
		return "tcp", s.Address
	}
	return "udp", s.Address
}

func (s *sinkSender) dialAndWriteSnapshot(ctx context.Context, snap *Snapshot) error {
	deadline := time.Now().Add(sendTimeout)
	d := net.Dialer{Deadline: deadline}
	network, address := s.networkAndAddress()
	conn, err := d.DialContext(ctx, network, address)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // no data is buffered
	if err := conn.SetWriteDeadline(deadline); err != nil {
		return err
	}
	var packet []byte
	for _, line := range s.formatLines(snap) {
		if len(packet) > 0 && len(packet)+len(line) > maxPacketBytes {
			if _, err := conn.Write(packet); err != nil {
				return err
			}
			packet = packet[:0]
		}
		packet = append(packet, line...)
	}
	if len(packet) == 0 {
		return nil
	}
	_, err = conn.Write(packet)
	return err
}

// formatLines returns the lines of a snapshot, with newlines. Counters that did not change are omitted.
func (s *Sink) formatLines(snap *Snapshot) []string {
	var lines []string
	add := func(name string, labels map[string]string, value float64, rest string) {
		name, tags := s.formatNameAndTags(name, labels)
		lines = append(lines, name+":"+formatFloat(value)+"|"+rest+tags+"\n")
	}
	for _, g := range snap.Gauges {
		if g.Value < 0 && s.Protocol != DogStatsD { // a sign would mean a relative change: set the gauge to zero first
			add(g.Name, g.Labels, 0, "g")
		}
		add(g.Name, g.Labels, g.Value, "g")
	}
	for _, c := range snap.Counters {
		if c.Sum > 0 {
			add(c.Name, c.Labels, c.Sum, "c")
		}
	}
	for _, m := range snap.Samples {
		rest := "ms"
		if m.Count > 1 {
			rest += "|@" + formatFloat(1/float64(m.Count))
		}
		add(m.Name, m.Labels, m.Mean, rest)
	}
	return lines
}

func formatFloat(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }

// formatNameAndTags returns a series' name, and the tags for the end of its line. For protocols without tags, the label
// values are appended to the name, sorted by label name.
func (s *Sink) formatNameAndTags(name string, labels map[string]string) (full, tags string) {
	keys := make([]string, 0, len(labels))
	for k := range labels {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	if s.Protocol != DogStatsD {
		for _, k := range keys {
			name += "." + labels[k]
		}
		return sanitizeStatsd(name, ":"), ""
	}
	list := slices.Clone(s.Tags)
	for _, k := range keys {
		list = append(list, k+":"+labels[k])
	}
	if len(list) == 0 {
		return sanitizeStatsd(name, ":"), ""
	}
	for i := range list {
		list[i] = sanitizeStatsd(list[i], ",")
	}
	return sanitizeStatsd(name, ":"), "|#" + strings.Join(list, ",")
}

// sanitizeStatsd replaces the delimiters of all statsd protocols, and extraChars, with underscores.
func sanitizeStatsd(text, extraChars string) string {
	return strings.Map(func(r rune) rune {
		if strings.ContainsRune("|@ \n\r\t"+extraChars, r) {
			return '_'
		}
		return r
	}, text)
}
