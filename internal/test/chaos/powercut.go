package chaos

import (
	"errors"
	"fmt"
	"io"
	"time"
)

// PowerCutConfig configures RunPowerCuts.
type PowerCutConfig struct {
	Binary   string
	Dir      string // for the disks and logs; fast if it is in memory
	Seed     uint64
	Cuts     int
	Controls int // preceding cuts of a control process that is known to be correct
	Servers  int
	Env      []string // for the servers
	// RecoverBound is the time after a cut within which every server must accept writes.
	RecoverBound time.Duration
	Log          io.Writer // progress, one line per cut
}

// PowerCutReport is the result of RunPowerCuts.
type PowerCutReport struct {
	Seed         uint64
	Cuts, Whole  int // all cuts, and those of all servers at once
	Acknowledged int
	Lost         []string // acknowledged writes that are missing or replaced by older ones
	ControlLost  int      // writes that the control process lost: a defect of the host, not of a server
	Recoveries   []time.Duration
	Elapsed      time.Duration
}

// ErrNotServing is returned when a server does not accept writes in time after a cut.
var ErrNotServing = errors.New("no writes after a power cut")

// String returns the report as a line.
func (r PowerCutReport) String() string {
	var worst time.Duration
	for _, d := range r.Recoveries {
		worst = max(worst, d)
	}
	return fmt.Sprintf("seed %d: %d power cuts, %d of them of all servers, in %v; %d acknowledged writes, %d lost; control program lost %d; writes again after %v at most",
		r.Seed, r.Cuts, r.Whole, r.Elapsed.Round(time.Second), r.Acknowledged, len(r.Lost), r.ControlLost, worst.Round(time.Millisecond))
}
