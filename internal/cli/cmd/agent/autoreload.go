package agent

import "time"

// configPollInterval is the interval at which the configuration files are checked for changes.
const configPollInterval = time.Second

// configWatcher detects when the configuration files have changed and must be reloaded.
type configWatcher struct{ last uint64 } // fingerprint at the last check

// shouldReload reports whether the files' current fingerprint differs from the loaded one and has been stable since the
// previous check, so that no file is read while it is being written.
func (f *configWatcher) shouldReload(currentFingerprint, loadedFingerprint uint64) bool {
	stable := currentFingerprint == f.last
	f.last = currentFingerprint
	return stable && currentFingerprint != loadedFingerprint
}
