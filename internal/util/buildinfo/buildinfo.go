// Package buildinfo contains the version, commit and date of a build.
//
// Release builds stamp Version, Commit and Date:
//
//	-ldflags "-X github.com/ctl-sh/ctl/internal/util/buildinfo.Version=1.2.3 -X ….Commit=… -X ….Date=…"
//
// An unstamped build takes commit and date from the VCS information that the Go tool embedded, if any. A stamped
// Version may be git describe output: with a leading v, or a bare commit hash if the tree has no tag.
package buildinfo

import (
	"cmp"
	"fmt"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"unicode"
)

// ConsulCompat is the Consul version whose HTTP API and output ctl is compatible with. agent/self reports it as
// Config.Version, because clients compare it.
const ConsulCompat = "1.21.4"

// unreleasedVersion is the version of a build whose sources have no release tag.
const unreleasedVersion = "0.1.0-dev"

// Set by the linker, which can only set variables; never assigned elsewhere. Read them through Get, which fills in what
// was not stamped.
var (
	Version = unreleasedVersion // a semantic version, or what git describe prints
	Commit  = ""                // full VCS revision
	Date    = ""                // RFC 3339, UTC
)

// Info describes a build. Commit and Date may be empty.
type Info struct {
	Version string // semantic version without a leading v
	Commit  string // full VCS revision, with "-dirty" for a modified tree
	Date    string // RFC 3339, UTC
}

// Get describes the running build. It is cheap after the first call and safe for concurrent use.
var Get = sync.OnceValue(func() Info {
	i := Info{Version: toSemver(Version), Commit: Commit, Date: Date}
	if b, ok := debug.ReadBuildInfo(); ok {
		i.fillFromVCS(b.Settings)
	}
	return i
})

// toSemver converts a version stamp to a semantic version. A commit hash, or any other non-version string, becomes the
// build metadata of an unreleased version: clients compare versions, and some exit if they cannot parse one. Source:
// semver.org 2.0.0.
func toSemver(stamp string) string {
	v := strings.TrimPrefix(stamp, "v")
	if isSemver(v) {
		return v
	}
	words := strings.FieldsFunc(v, func(r rune) bool { return !isSemverIdentifier(string(r)) })
	if len(words) == 0 {
		return unreleasedVersion
	}
	return unreleasedVersion + "+" + strings.Join(words, "-")
}

func isSemver(v string) bool {
	v, metadata, hasMetadata := strings.Cut(v, "+")
	core, prerelease, hasPrerelease := strings.Cut(v, "-")
	numbers := strings.Split(core, ".")
	for _, n := range numbers {
		if _, err := strconv.ParseUint(n, 10, 64); err != nil || n != "0" && n[0] == '0' {
			return false
		}
	}
	return len(numbers) == 3 && (!hasPrerelease || isSemverIdentifier(prerelease)) && (!hasMetadata || isSemverIdentifier(metadata))
}

// isSemverIdentifier reports whether s is valid as a prerelease or as build metadata.
func isSemverIdentifier(s string) bool {
	for part := range strings.SplitSeq(s, ".") {
		if part == "" || strings.Trim(part, "-0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ") != "" {
			return false
		}
	}
	return true
}

// SplitVersion returns the version core, such as 0.1.0, and the prerelease, such as dev.
func (i Info) SplitVersion() (number, prerelease string) {
	v, _, _ := strings.Cut(i.Version, "+")
	number, prerelease, _ = strings.Cut(v, "-")
	return number, prerelease
}

// DateOrEpoch returns Date or, if it is unknown, the placeholder that Consul reports, because clients parse the field.
func (i Info) DateOrEpoch() string { return cmp.Or(i.Date, "1970-01-01T00:00:01Z") }

// fillFromVCS sets the fields that the linker did not stamp from the embedded VCS information.
func (i *Info) fillFromVCS(settings []debug.BuildSetting) {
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

// String returns a human-readable line: version, short commit, date.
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

// MemberVersion returns the version to display for a member with the gossip tag "build": ctl's own version for a ctl
// agent ("1.21.4:ctl0.3.0"), and Consul's version, without the revision, for a Consul agent ("1.16.4:59b8b905").
// The member chooses the tag, so characters that no version contains are replaced by "?".
func MemberVersion(buildTag string) string {
	version, revision, _ := strings.Cut(buildTag, ":")
	if own, ok := strings.CutPrefix(revision, "ctl"); ok && own != "" {
		version = own
	}
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune(".+-_~", r) {
			return r
		}
		return '?'
	}, version)
}
