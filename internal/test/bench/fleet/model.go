package fleet

import (
	"math"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/antientropy"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/config"
)

// load is what one server sends and receives, per second.
type load struct {
	packets, packetBytes float64 // gossip over UDP
	exchangeBytes        float64 // exchanges of all members over TCP
	connections          float64 // new ones, for requests
	sync, coordinates    float64 // requests of anti-entropy, and about coordinates
	watches              float64 // answers to blocking queries
	requestBytes         float64 // on the connections for requests, with pings
}

// Sizes in bytes, as measured.
const (
	probeBytes = 120 // a ping or its answer
	stateBytes = 120 // a member in an exchange, compressed
	syncBytes  = 1100
	coordBytes = 500
	pingBytes  = 34 // HTTP/2 ping and its answer
)

// expected returns the load of each of three servers with n client agents and w watches each, while nothing changes.
func expected(n, w int) load {
	t := gossip.DefaultTiming(gossip.LAN)
	c := config.Default()
	members := float64(n + servers)
	agents := float64(n) / servers // that send their requests to this server
	// Each member probes another one in each interval, and is probed as often.
	probes := 2 * 2 / t.ProbeInterval.Seconds()
	// Each member begins an exchange in each interval, and takes part in as many that others begin. Both sides send all.
	exchanges := 2 / (exchangeInterval.Seconds() * exchangeScale(n+servers))
	// The random part of the interval is half of its limit on average.
	full := time.Minute.Seconds() * (1 + float64(antientropy.ScaleFactor(n+servers))/2)
	compare := 1.5 * math.Max(c.SyncCoordinateIntervalMin.Seconds(), members/c.SyncCoordinateRateTarget)
	sync, coordinates := 2*agents/full, 2*agents/compare
	return load{
		packets: probes, packetBytes: probes * probeBytes,
		exchangeBytes: exchanges * 2 * members * stateBytes,
		connections:   agents * (servers - 1) / servers / math.Max(150, members/(64*servers)),
		sync:          sync, coordinates: coordinates, watches: float64(w) * agents / c.MaxQueryTime.Seconds(),
		requestBytes: sync*syncBytes + coordinates*coordBytes + agents*pingBytes/10,
	}
}

// exchangeInterval is the time between two exchanges of all members in a small cluster.
const exchangeInterval = 30 * time.Second

// exchangeScale is the factor by which memberlist extends it in a cluster of n.
func exchangeScale(n int) float64 {
	const threshold = 32
	if n <= threshold {
		return 1
	}
	return math.Ceil(math.Log2(float64(n))-math.Log2(threshold)) + 1
}

// digits is the factor of a cluster of n in memberlist's number of retransmissions and in its time until a silent member has
// failed.
func digits(n int) int { return int(math.Ceil(math.Log10(float64(n + 1)))) }

// retransmissions returns how often each member sends a change, and also how many copies each receives on average.
func retransmissions(n int) int {
	return gossip.DefaultTiming(gossip.LAN).RetransmitMult * digits(n)
}
