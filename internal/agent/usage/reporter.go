package usage

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

const (
	// reportInterval is the minimum time between two reports of an agent.
	reportInterval = 2 * time.Second
	// intervalPerMember extends the interval of quiet agents, so that all servers together get about 100 reports per
	// second from them. With 5,000 members, it is 50 s.
	intervalPerMember = 10 * time.Millisecond
	// busyLoadPerMember determines the load at which an agent reports early. With 5,000 members, an agent that answers
	// 1,000 requests per second does so within 6 s.
	busyLoadPerMember = 1
)

// Reporter sends the counts of a client agent to a server. All fields are required.
type Reporter struct {
	Meter *Meter
	// API is the local agent's API, with the agent token.
	API *client.Client
	// Members returns the number of agents in the datacenter.
	Members func() int
	// IsPrivate reports whether a secret must not leave this agent.
	IsPrivate func(secret string) bool
	Logger    *slog.Logger
}

// Run sends reports until ctx is done. A report that fails is dropped, because it would soon be outdated.
func (r *Reporter) Run(ctx context.Context, ready func()) error {
	ready()
	var last time.Time
	for backoff.Sleep(ctx, reportInterval+rand.N(reportInterval/8)) {
		var minLoad float64
		if members := r.Members(); time.Since(last) < time.Duration(members)*intervalPerMember {
			minLoad = float64(members * busyLoadPerMember)
		}
		if counts := r.Meter.takeReport(minLoad); counts != nil {
			last = time.Now()
			if err := r.send(ctx, counts); err != nil {
				r.Logger.Debug("failed to report usage", logging.KeyError, err)
			}
		}
	}
	return nil
}

func (r *Reporter) send(ctx context.Context, counts *report) error {
	for _, rows := range counts.Rows {
		for i := range rows {
			if r.IsPrivate(rows[i].Token) {
				rows[i].Token = api.UnknownToken
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, reportInterval)
	defer cancel()
	_, err := r.API.Put(ctx, reportPath, client.Options{}, counts, nil)
	return err
}
