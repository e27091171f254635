package tlsconf

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/fsnotify/fsnotify"
)

const (
	// debounceDelay is how long files must be unchanged before they are read, because a certificate and
	// its key are replaced one after the other.
	debounceDelay = 500 * time.Millisecond
	// pollInterval is how often files are read without a notification, because some file systems send none.
	pollInterval = time.Minute
	// expiryWarnInterval is how often an expiring certificate is logged.
	expiryWarnInterval = 24 * time.Hour
	// expiryWarnWindow is how long before its expiry a certificate is logged as expiring. For short-lived certificates
	// it is a third of their lifetime.
	expiryWarnWindow = 30 * 24 * time.Hour
)

// Run reloads the files until ctx is done. Changed files become active. Invalid files are logged once, and the previous
// state remains. Run also warns about certificates that expire soon. It returns nil.
func (s *Store) Run(ctx context.Context, ready func()) error {
	events, errs, watch, stop := s.newFileWatcher()
	defer stop()
	watch(s.dirsToWatch())
	s.warnIfExpiring()
	ready()
	poll, expiryTicker := time.NewTicker(pollInterval), time.NewTicker(expiryWarnInterval)
	defer poll.Stop()
	defer expiryTicker.Stop()
	debounce := time.NewTimer(0)
	if !debounce.Stop() {
		<-debounce.C
	}
	defer debounce.Stop()
	for {
		select {
		case <-events:
			debounce.Reset(debounceDelay)
		case err := <-errs:
			s.log.Warn("failed to watch certificate files, falling back to polling every "+pollInterval.String(), "error", err)
		case <-debounce.C:
			s.reloadFiles()
		case <-poll.C:
			s.reloadFiles()
		case <-s.filesChanged:
			watch(s.dirsToWatch())
		case <-expiryTicker.C:
			s.warnIfExpiring()
		case <-ctx.Done():
			return nil
		}
	}
}

// newFileWatcher returns fsnotify's event and error channels, a function that sets the watched directories, and one
// that stops the watcher. If watching fails, it logs that and returns nil channels.
func (s *Store) newFileWatcher() (<-chan fsnotify.Event, <-chan error, func([]string), func()) {
	if len(s.configuredPaths()) == 0 {
		return nil, nil, func([]string) {}, func() {}
	}
	w, err := fsnotify.NewWatcher()
	if err != nil {
		s.log.Warn("failed to watch certificate files, falling back to polling every "+pollInterval.String(), "error", err)
		return nil, nil, func([]string) {}, func() {}
	}
	watch := func(dirs []string) {
		for _, dir := range w.WatchList() {
			if !slices.Contains(dirs, dir) {
				_ = w.Remove(dir) // fails if the directory was deleted
			}
		}
		for _, dir := range dirs {
			if err := w.Add(dir); err != nil {
				s.log.Warn("failed to watch certificate files, falling back to polling every "+pollInterval.String(), "dir", dir, "error", err)
			}
		}
	}
	return w.Events, w.Errors, watch, func() { _ = w.Close() }
}

// configuredPaths returns the files and directories in the settings.
func (s *Store) configuredPaths() []string {
	st := s.current.Load()
	var all []string
	for _, set := range []Settings{st.rpc, st.https, st.grpc} {
		for _, p := range []string{set.CAFile, set.CAPath, set.CertFile, set.KeyFile} {
			if p != "" && !slices.Contains(all, p) {
				all = append(all, p)
			}
		}
	}
	return all
}

// dirsToWatch returns the directories that change when one of the files is replaced: its own, and
// those of every symbolic link in its path. Some systems replace a link to a directory of files.
func (s *Store) dirsToWatch() []string {
	var dirs []string
	add := func(dir string) {
		if !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	for _, p := range s.configuredPaths() {
		path, err := filepath.Abs(p)
		if err != nil {
			continue
		}
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			add(path)
		}
		for range 16 { // bounds symlink loops
			add(filepath.Dir(path))
			target, err := os.Readlink(path)
			if err != nil {
				break
			}
			if !filepath.IsAbs(target) {
				target = filepath.Join(filepath.Dir(path), target)
			}
			path = target
		}
		if real, err := filepath.EvalSymlinks(p); err == nil {
			add(filepath.Dir(real))
		}
	}
	return dirs
}

// reloadFiles reads the files and activates them if they are valid.
func (s *Store) reloadFiles() {
	st := s.current.Load()
	fresh, err := s.loadCertFiles(st, st.rpc, st.https, st.grpc)
	if err != nil {
		s.mu.Lock()
		isNewError := s.lastErr == nil || s.lastErr.Error() != err.Error()
		s.lastErr = err
		s.mu.Unlock()
		if isNewError {
			s.log.Error("still using the previous certificates because the updated certificate files are invalid", "error", err)
		}
		return
	}
	s.mu.Lock()
	recovered := s.lastErr != nil
	s.mu.Unlock()
	if recovered && !fresh.filesDiffer(st) {
		s.log.Info("certificate files are valid again and match the certificates in use")
	}
	if recovered || fresh.filesDiffer(st) {
		s.activateCerts(fresh)
	}
}

// warnIfExpiring warns of certificates that expire soon.
func (s *Store) warnIfExpiring() {
	now := s.cfg.Now()
	st := s.current.Load()
	for _, m := range s.ownCertificates() {
		if m.cert == st.autoCert {
			continue // renewed automatically; the renewal logs its own errors
		}
		leaf := m.cert.Leaf
		ahead := min(expiryWarnWindow, leaf.NotAfter.Sub(leaf.NotBefore)/3)
		switch left := leaf.NotAfter.Sub(now); {
		case left <= 0:
			s.log.Error("agent certificate has expired and will be rejected; replace the certificate file", "file", m.source, "expired", formatTimestamp(leaf.NotAfter))
		case left < ahead:
			s.log.Warn("agent certificate expires soon; replace the file and the agent will reload it automatically", "file", m.source, "expires", formatTimestamp(leaf.NotAfter), "remaining", left.Round(time.Minute))
		}
	}
}
