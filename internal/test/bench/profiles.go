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

// withProfiles returns the settings of an agent, with the routes for profiles if they are wanted.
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

// profile runs work, and writes a processor profile of each agent for the given time from its start, if profiles are wanted.
// The time is rounded down to seconds, and is at least one.
func (a *agents) profile(ctx context.Context, c Config, name string, d time.Duration, work func() error) error {
	if c.Profiles == "" {
		return work()
	}
	var profiles errgroup.Group
	for _, p := range a.procs {
		url := fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%d", p.Spec.HTTPAddr(), max(1, d/time.Second))
		profiles.Go(func() error { return a.save(ctx, url, c.profileName(name, p.Spec.Name, "cpu")) })
	}
	return errors.Join(work(), profiles.Wait())
}

// profiledLoop is loop with profiles. name is the case of the measurement.
func (a *agents) profiledLoop(ctx context.Context, c Config, scenario, name string, l load.Loop) (m Measurement, err error) {
	err = a.profile(ctx, c, fmt.Sprint(scenario, " ", name, " c", l.Clients), c.Duration, func() (err error) {
		m, err = a.loop(ctx, c, l)
		return err
	})
	m.Case = name
	return m, err
}

// profileHeap writes a profile of the live heap of the first agent, if profiles are wanted. It causes a garbage collection, so it must
// follow the measurement.
func (a *agents) profileHeap(ctx context.Context, c Config, name string) error {
	if c.Profiles == "" {
		return nil
	}
	defer a.http.CloseIdleConnections()
	return a.save(ctx, "http://"+a.procs[0].Spec.HTTPAddr()+"/debug/pprof/heap?gc=1", c.profileName(name, "heap"))
}
