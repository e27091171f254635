package agent

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/metrics"
	"github.com/ctl-sh/ctl/internal/config"
)

func TestRequestLimits(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name          string
		set           config.RequestLimits
		reads, writes int // accepted out of a burst of ten
		exceeded      float64
	}{
		{"off", config.RequestLimits{Mode: "disabled", ReadRate: 1, WriteRate: 1}, 10, 10, 0},
		{"only counted", config.RequestLimits{Mode: "permissive", ReadRate: 4, WriteRate: -1}, 10, 10, 6},
		{"enforced", config.RequestLimits{Mode: "enforcing", ReadRate: 4, WriteRate: 0.5}, 4, 1, 6},
		{"enforced for writes alone", config.RequestLimits{Mode: "enforcing", ReadRate: -1, WriteRate: 3}, 10, 3, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				counters := metrics.New(metrics.Config{})
				l := newRequestLimits(config.RequestLimits{}, counters, slog.New(slog.DiscardHandler))
				l.configure(c.set)
				for range 2 {
					reads, writes := 0, 0
					for range 10 {
						if l.admitRequest(false) == nil {
							reads++
						}
						if l.admitRequest(true) == nil {
							writes++
						}
					}
					if reads != c.reads || writes != c.writes {
						t.Errorf("%d reads and %d writes of ten each, want %d and %d", reads, writes, c.reads, c.writes)
					}
					time.Sleep(time.Minute)
				}
				labels := []metrics.Label{{Name: "limit_type", Value: "global/read"}, {Name: "mode", Value: c.set.Mode}}
				if got := counters.Counter("rpc.rate_limit.exceeded", labels...).Total(); got != 2*c.exceeded {
					t.Errorf("%v reads counted, want %v", got, 2*c.exceeded)
				}
			})
		})
	}
}
