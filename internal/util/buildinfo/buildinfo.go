// Package buildinfo contains the version, commit and date of a build.
//
// Release builds stamp Version, Commit and Date:
//
//	-ldflags "-X github.com/ctl-sh/ctl/internal/util/buildinfo.Version=1.2.3 -X ….Commit=… -X ….Date=…"
//
// A build without the stamps takes commit and date from what the Go tool
// recorded, if it recorded any. A stamped Version may be what git describe
// prints: with a leading v, or a bare commit hash where the tree has no tag.
package buildinfo

import (
	"fmt"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
)

// ConsulCompat is the Consul version whose HTTP API and output ctl follows. It
// is what agent/self reports as Config.Version, because clients compare it.
const ConsulCompat = "1.21.4"

// unreleased is the version of a build whose sources have no release tag.
const unreleased = "0.1.0-dev"

// Stamped by the linker, which can set nothing but variables; never assigned
// elsewhere. Read them through Get, which fills in what was not stamped.
var (
	Version = unreleased // a semantic version, or what git describe prints
	Commit  = ""         // full VCS revision
	Date    = ""         // RFC 3339, UTC
)

// Info is what is known about a build. Commit and Date may be empty.
type Info struct {
	Version string // semantic version without a leading v
	Commit  string // full VCS revision, with "-dirty" for a modified tree
	Date    string // RFC 3339, UTC
}

// Get returns what is known about the running build. It is cheap after the
// first call and safe for concurrent use.
var Get = sync.OnceValue(func() Info {
	i := Info{Version: semantic(Version), Commit: Commit, Date: Date}
	if b, ok := debug.ReadBuildInfo(); ok {
		i.fill(b.Settings)
	}
	return i
})

// semantic returns the semantic version that a stamp stands for. A commit hash, or
// any other text that is no version, becomes build metadata of an unreleased one:
// programs compare versions, and some end where they cannot parse one.
// Source: semver.org 2.0.0.
func semantic(stamp string) string {
	v := strings.TrimPrefix(stamp, "v")
	if isSemantic(v) {
		return v
	}
	words := strings.FieldsFunc(v, func(r rune) bool { return !identifier(string(r)) })
	if len(words) == 0 {
		return unreleased
	}
	return unreleased + "+" + strings.Join(words, "-")
}

func isSemantic(v string) bool {
	v, metadata, hasMetadata := strings.Cut(v, "+")
	core, prerelease, hasPrerelease := strings.Cut(v, "-")
	numbers := strings.Split(core, ".")
	for _, n := range numbers {
		if _, err := strconv.ParseUint(n, 10, 64); err != nil || n != "0" && n[0] == '0' {
			return false
		}
	}
	return len(numbers) == 3 && (!hasPrerelease || identifier(prerelease)) && (!hasMetadata || identifier(metadata))
}

// identifier reports whether s may stand behind the numbers of a version.
func identifier(s string) bool {
	for part := range strings.SplitSeq(s, ".") {
		if part == "" || strings.Trim(part, "-0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ") != "" {
			return false
		}
	}
	return true
}

// Number returns the three numbers of the version, such as 0.1.0, and what stands
// between them and the build metadata, such as dev.
func (i Info) Number() (number, prerelease string) {
	v, _, _ := strings.Cut(i.Version, "+")
	number, prerelease, _ = strings.Cut(v, "-")
	return number, prerelease
}

// fill takes from the Go tool's record what the linker did not stamp.
func (i *Info) fill(settings []debug.BuildSetting) {
	vcs := make(map[string]string, len(settings))
	for _, s := range settings {
		vcs[s.Key] = s.Value
	}
	if i.Commit == "" {
		i.Commit = vcs["vcs.revision"]
		if i.Commit != "" && vcs["vcs.modified"] == "true" {
			i.Commit += "-dirty"
		}
	}
	if i.Date == "" {
		i.Date = vcs["vcs.time"]
	}
}

// String returns one line for people: version, short commit, date.
func (i Info) String() string {
	s := "ctl " + i.Version
	if i.Commit != "" {
		s += fmt.Sprintf(" (%.12s)", i.Commit)
	}
	if i.Date != "" {
		s += " built " + i.Date
	}
	return s
}
