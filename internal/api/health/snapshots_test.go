package health

import "testing"

func TestSnapshots(t *testing.T) {
	age := func(s float64) *float64 { return &s }
	for _, c := range []struct {
		name  string
		s     Snapshots
		level Level
		text  string
	}{
		{"not scheduled", Snapshots{}, OK, "no snapshots are scheduled"},
		{"recent", Snapshots{Enabled: true, Interval: 3600, Running: 9000, Age: age(720)}, OK, "the last snapshot was saved 12m0s ago"},
		{"a new leader saves its first one", Snapshots{Enabled: true, Interval: 3600, Running: 3}, OK, "no snapshot has been saved yet"},
		{"a new leader has an old one", Snapshots{Enabled: true, Interval: 3600, Running: 3, Age: age(90000)}, OK, "the last snapshot was saved 25h0m0s ago"},
		{"as old as two intervals", Snapshots{Enabled: true, Interval: 3600, Running: 9000, Age: age(7200)}, OK, "the last snapshot was saved 2h0m0s ago"},
		{"older than two intervals", Snapshots{Enabled: true, Interval: 3600, Running: 9000, Age: age(7201)}, Warning, "the last snapshot was saved 2h0m1s ago (expected every 1h0m0s)"},
		{"none for two intervals", Snapshots{Enabled: true, Interval: 3600, Running: 7201}, Warning, "no snapshot has been saved yet (expected every 1h0m0s)"},
		{"failed", Snapshots{Enabled: true, Interval: 3600, Running: 3, Age: age(60), Error: "refused"}, Warning, "the last attempt failed; the last snapshot was saved 1m0s ago"},
		{"failed from the start", Snapshots{Enabled: true, Interval: 3600, Running: 3, Error: "refused"}, Warning, "the last attempt failed; no snapshot has been saved yet"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if level, text := c.s.Level(), c.s.String(); level != c.level || text != c.text {
				t.Errorf("%+v: got %v, %q, want %v, %q", c.s, level, text, c.level, c.text)
			}
		})
	}
}
