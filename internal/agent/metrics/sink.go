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

// The protocols. In all of them, each value is a line.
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
	// sinkPacket is the maximum size of a datagram, so that it fits into a usual MTU.
	sinkPacket = 1400
	// sinkWait is the maximum time for sending one interval to a server.
	sinkWait = 2 * time.Second
)

// sender sends every interval to one server. Counters and gauges are sent unchanged. A sample is
// sent as its mean with the rate 1/count, so that counts and sums on the server are correct; its
// minimum and maximum are not.
type sender struct {
	Sink
	log     *slog.Logger // nil logs nothing
	failing bool         // the last attempt failed, which was logged
}

// send sends one interval. It opens a new connection each time, because the address of the server
// may have changed.
func (s *sender) send(ctx context.Context, snap *Snapshot) {
	err := s.try(ctx, snap)
	if s.log != nil && (err != nil) != s.failing {
		if err != nil {
			s.log.Warn("could not send metrics; will retry at every interval", "protocol", string(s.Protocol), "address", s.Address, "error", err)
		} else {
			s.log.Info("sending metrics again", "protocol", string(s.Protocol), "address", s.Address)
		}
	}
	s.failing = err != nil
}

// network returns the network and address for net.Dial.
func (s *Sink) network() (network, address string) {
	if path, ok := strings.CutPrefix(s.Address, "unix://"); ok && s.Protocol == DogStatsD {
		return "unixgram", path
	}
	if s.Protocol == Statsite {
		return "tcp", s.Address
	}
	return "udp", s.Address
}

func (s *sender) try(ctx context.Context, snap *Snapshot) error {
	until := time.Now().Add(sinkWait)
	d := net.Dialer{Deadline: until}
	network, address := s.network()
	conn, err := d.DialContext(ctx, network, address)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // no data is buffered
	if err := conn.SetWriteDeadline(until); err != nil {
		return err
	}
	var packet []byte
	for _, line := range s.lines(snap) {
		if len(packet) > 0 && len(packet)+len(line) > sinkPacket {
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

// lines returns the lines of a snapshot, with newlines. Counters that did not change are omitted.
func (s *Sink) lines(snap *Snapshot) []string {
	var lines []string
	add := func(name string, labels map[string]string, value float64, rest string) {
		name, tags := s.name(name, labels)
		lines = append(lines, name+":"+number(value)+"|"+rest+tags+"\n")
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
			rest += "|@" + number(1/float64(m.Count))
		}
		add(m.Name, m.Labels, m.Mean, rest)
	}
	return lines
}

func number(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }

// name returns the name of a series, and the tags for the end of its line. For protocols without
// tags, the values of the labels are appended to the name, sorted by the names of the labels.
func (s *Sink) name(name string, labels map[string]string) (full, tags string) {
	keys := make([]string, 0, len(labels))
	for k := range labels {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	if s.Protocol != DogStatsD {
		for _, k := range keys {
			name += "." + labels[k]
		}
		return plain(name, ":"), ""
	}
	list := slices.Clone(s.Tags)
	for _, k := range keys {
		list = append(list, k+":"+labels[k])
	}
	if len(list) == 0 {
		return plain(name, ":"), ""
	}
	for i := range list {
		list[i] = plain(list[i], ",")
	}
	return plain(name, ":"), "|#" + strings.Join(list, ",")
}

// plain replaces the characters that would end a name or a tag: those of all protocols, and more.
func plain(text, more string) string {
	return strings.Map(func(r rune) rune {
		if strings.ContainsRune("|@ \n\r\t"+more, r) {
			return '_'
		}
		return r
	}, text)
}
