package fleet

import (
	"math"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/antientropy"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/config"
)

// serverLoad is what one server sends and receives, per second.
type serverLoad struct {
	packets, packetBytes float64 // gossip over UDP
	pushPullBytes        float64 // push/pull over TCP
	connections          float64 // new RPC connections
	sync, coordinates    float64 // anti-entropy and coordinate requests
	watches              float64 // new subscriptions, and loads of cache entries
	requestBytes         float64 // on the RPC connections, including pings
}

// Sizes in bytes, as measured.
const (
	probeBytes = 120 // a ping or its ack
	stateBytes = 120 // one member in a push/pull, compressed
	syncBytes  = 1100
	coordBytes = 500
	pingBytes  = 34 // HTTP/2 ping and its ack
)

// expectedLoad returns the load of each of three servers with n client agents and w watches each, while nothing
// changes.
func expectedLoad(n, w int) serverLoad {
	t := gossip.DefaultTiming(gossip.LAN)
	c := config.Default()
	members := float64(n + servers)
	agents := float64(n) / servers // that send their requests to this server
	// Each member probes another one in each interval, and is probed as often.
	probes := 2 * 2 / t.ProbeInterval.Seconds()
	// Each member starts one push/pull per interval, and receives as many. Both sides send the full member list.
	exchanges := 2 / (pushPullInterval.Seconds() * pushPullScale(n+servers))
	// The random part of the interval is half of its limit on average.
	full := time.Minute.Seconds() * (1 + float64(antientropy.ScaleFactor(n+servers))/2)
	compare := 1.5 * math.Max(c.SyncCoordinateIntervalMin.Seconds(), members/c.SyncCoordinateRateTarget)
	sync, coordinates := 2*agents/full, 2*agents/compare
	return serverLoad{
		packets: probes, packetBytes: probes * probeBytes,
		pushPullBytes: exchanges * 2 * members * stateBytes,
		sync:          sync, coordinates: coordinates, watches: float64(w) * agents / (subscriptionWait * 3 / 4).Seconds(),
		requestBytes: sync*syncBytes + coordinates*coordBytes + float64(n)*pingBytes/10, // each agent is connected to each server
	}
}

// pushPullInterval is the time between push/pull syncs in a small cluster.
const pushPullInterval = 30 * time.Second

// pushPullScale returns the factor by which memberlist scales pushPullInterval in a cluster of n.
func pushPullScale(n int) float64 {
	const threshold = 32
	if n <= threshold {
		return 1
	}
	return math.Ceil(math.Log2(float64(n))-math.Log2(threshold)) + 1
}

// logScale returns the factor by which memberlist scales its retransmit count and suspicion timeout in a cluster of n.
func logScale(n int) int { return int(math.Ceil(math.Log10(float64(n + 1)))) }

// retransmitCount returns how often each member sends a change, and also how many copies each receives on average.
func retransmitCount(n int) int {
	return gossip.DefaultTiming(gossip.LAN).RetransmitMult * logScale(n)
}
