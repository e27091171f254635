package agent

import "time"

// lookEvery is the interval at which the configuration files are checked for changes.
const lookEvery = time.Second

// follower detects that the configuration files have changed and must be reloaded.
type follower struct{ last uint64 } // fingerprint at the last check

// due reports whether the files, with the fingerprint now, differ from those loaded last and have not
// changed since the previous check, so that no file is read while it is being written.
func (f *follower) due(now, loaded uint64) bool {
	still := now == f.last
	f.last = now
	return still && now != loaded
}
