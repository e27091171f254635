package schedule

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// fakeNetwork tracks which links are degraded.
type fakeNetwork struct {
	Network
	links []Link
}

func (f *fakeNetwork) DegradeLinks(links []Link, _ func(*Condition)) error {
	f.links = append(f.links, links...)
	return nil
}

func (f *fakeNetwork) RestoreLinks(links []Link) error {
	f.links = slices.DeleteFunc(f.links, func(w Link) bool { return slices.Contains(links, w) })
	return nil
}

func TestNetworkFaultsAffectOnlyTheirLinks(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name  string
		begin func(*injector, []*Server) func() error
		want  string // pairs of slots
	}{
		{"one server", func(in *injector, all []*Server) func() error { return in.degradeServerLinks(all[:1], nil) }, "01 02 10 20"},
		{"all servers", func(in *injector, all []*Server) func() error { return in.degradeServerLinks(all, nil) }, "01 02 10 12 20 21"},
		{"out of one server", func(in *injector, all []*Server) func() error { return in.cutOneWay(all[1], true) }, "10 12"},
		{"into one server", func(in *injector, all []*Server) func() error { return in.cutOneWay(all[1], false) }, "01 21"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			network, cluster := &fakeNetwork{}, newGroup(t, 3)
			in := &injector{cluster: cluster, network: network}
			end := tt.begin(in, cluster.allServers())
			var pairs []string
			for _, w := range network.links {
				pairs = append(pairs, fmt.Sprintf("%d%d", w.From.As4()[3]-1, w.To.As4()[3]-1))
			}
			slices.Sort(pairs)
			if got := strings.Join(slices.Compact(pairs), " "); got != tt.want {
				t.Errorf("disturbed links = %s, want %s", got, tt.want)
			}
			if err := end(); err != nil || len(network.links) > 0 {
				t.Errorf("after the fault: %v, links %v still disturbed", err, network.links)
			}
		})
	}
}
