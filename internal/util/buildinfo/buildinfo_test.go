package buildinfo

import (
	"runtime/debug"
	"testing"
)

func TestVersionIsSemantic(t *testing.T) {
	for _, c := range []struct{ name, stamp, want, number, prerelease string }{
		{"release", "1.2.3", "1.2.3", "1.2.3", ""},
		{"tag", "v1.2.3", "1.2.3", "1.2.3", ""},
		{"commits after a tag", "v1.2.3-5-gf3a2250", "1.2.3-5-gf3a2250", "1.2.3", "5-gf3a2250"},
		{"prerelease with build metadata", "1.2.3-rc.1+a-b", "1.2.3-rc.1+a-b", "1.2.3", "rc.1"},
		{"commit hash", "f3a2250", "0.1.0-dev+f3a2250", "0.1.0", "dev"},
		{"commit hash of digits", "1234567", "0.1.0-dev+1234567", "0.1.0", "dev"},
		{"modified tree without a tag", "f3a2250-dirty", "0.1.0-dev+f3a2250-dirty", "0.1.0", "dev"},
		{"tag of another form", "release_2", "0.1.0-dev+release-2", "0.1.0", "dev"},
		{"two numbers", "v1.2", "0.1.0-dev+1-2", "0.1.0", "dev"},
		{"number with a leading zero", "1.02.3", "0.1.0-dev+1-02-3", "0.1.0", "dev"},
		{"nothing behind the dash", "1.2.3-", "0.1.0-dev+1-2-3-", "0.1.0", "dev"},
		{"nothing", "", "0.1.0-dev", "0.1.0", "dev"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := toSemver(c.stamp)
			if got != c.want || !isSemver(got) {
				t.Errorf("semantic(%q) = %q, want %q", c.stamp, got, c.want)
			}
			if n, pre := (Info{Version: got}).SplitVersion(); n != c.number || pre != c.prerelease {
				t.Errorf("Number of %q = %q, %q, want %q, %q", got, n, pre, c.number, c.prerelease)
			}
		})
	}
}

func TestFill(t *testing.T) {
	vcs := []debug.BuildSetting{
		{Key: "vcs.revision", Value: "0123456789abcdef"},
		{Key: "vcs.time", Value: "2026-11-23T10:00:00Z"},
		{Key: "vcs.modified", Value: "true"},
	}
	for _, c := range []struct {
		name     string
		stamped  Info
		settings []debug.BuildSetting
		want     string
	}{
		{"stamped by the linker", Info{Version: "1.2.3", Commit: "feed", Date: "2026-01-02T03:04:05Z"}, vcs, "ctl 1.2.3 (feed) built 2026-01-02T03:04:05Z"},
		{"taken from the Go tool", Info{Version: "1.2.3"}, vcs, "ctl 1.2.3 (0123456789ab) built 2026-11-23T10:00:00Z"},
		{"clean tree", Info{Version: "1.2.3"}, vcs[:1], "ctl 1.2.3 (0123456789ab)"},
		{"nothing known", Info{Version: "1.2.3"}, nil, "ctl 1.2.3"},
	} {
		t.Run(c.name, func(t *testing.T) {
			i := c.stamped
			i.fillFromVCS(c.settings)
			if got := i.String(); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
	dirty := Info{}
	if dirty.fillFromVCS(vcs); dirty.Commit != "0123456789abcdef-dirty" {
		t.Errorf("commit of a modified tree is %q", dirty.Commit)
	}
	if Get().Version != toSemver(Version) {
		t.Errorf("Get().Version = %q, want %q", Get().Version, toSemver(Version))
	}
}

func TestMemberVersion(t *testing.T) {
	for tag, want := range map[string]string{
		"1.21.4:ctl0.3.0": "0.3.0", "1.21.4:ctl0.1.0-dev+f3a2250": "0.1.0-dev+f3a2250", "1.21.4:ctl": "1.21.4",
		"1.16.4:c59b8b90": "1.16.4", "1.16.4:": "1.16.4", "1.16.4": "1.16.4", "": "",
		"1.21.4:ctl\x1b[2J\nX": "??2J?X", "\x1b]0;x\a": "??0?x?",
	} {
		if got := MemberVersion(tag); got != want {
			t.Errorf("MemberVersion(%q) = %q, want %q", tag, got, want)
		}
	}
}
