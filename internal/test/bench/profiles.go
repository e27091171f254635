package bench

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"time"
	"unicode"

	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/test/bench/load"
)

// withProfiles returns an agent's settings, with the pprof endpoints enabled if profiles are wanted.
func (c Config) withProfiles(settings map[string]any) map[string]any {
	if c.Profiles == "" {
		return settings
	}
	all := map[string]any{"enable_debug": true}
	maps.Copy(all, settings)
	return all
}

// profileName returns the file for a profile: "put leader" and "cpu" give put-leader-cpu.pprof.
func (c Config) profileName(parts ...string) string {
	words := strings.FieldsFunc(strings.Join(parts, " "), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	return filepath.Join(c.Profiles, strings.ToLower(strings.Join(words, "-"))+".pprof")
}

// runWithCPUProfile runs work and, if profiles are wanted, writes a CPU profile of each agent for the duration d. d is
// rounded down to seconds, and is at least one.
func (a *agentSet) runWithCPUProfile(ctx context.Context, c Config, name string, d time.Duration, work func() error) error {
	if c.Profiles == "" {
		return work()
	}
	var profiles errgroup.Group
	for _, p := range a.procs {
		url := fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%d", p.Spec.HTTPAddr(), max(1, d/time.Second))
		profiles.Go(func() error { return a.downloadToFile(ctx, url, c.profileName(name, p.Spec.Name, "cpu")) })
	}
	return errors.Join(work(), profiles.Wait())
}

// measureProfiledLoop is measureLoop with profiles. name is the measurement's case.
func (a *agentSet) measureProfiledLoop(ctx context.Context, c Config, scenario, name string, l load.Loop) (m Measurement, err error) {
	err = a.runWithCPUProfile(ctx, c, fmt.Sprint(scenario, " ", name, " c", l.Clients), c.Duration, func() (err error) {
		m, err = a.measureLoop(ctx, c, l)
		return err
	})
	m.Case = name
	return m, err
}

// profileHeap writes a profile of the live heap of the first agent, if profiles are wanted. It causes a garbage
// collection, so it must follow the measurement.
func (a *agentSet) profileHeap(ctx context.Context, c Config, name string) error {
	if c.Profiles == "" {
		return nil
	}
	defer a.http.CloseIdleConnections()
	return a.downloadToFile(ctx, "http://"+a.procs[0].Spec.HTTPAddr()+"/debug/pprof/heap?gc=1", c.profileName(name, "heap"))
}
