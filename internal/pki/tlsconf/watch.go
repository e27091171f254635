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
	// settle is how long files must be unchanged before they are read, because a certificate and
	// its key are replaced one after the other.
	settle = 500 * time.Millisecond
	// lookEvery is how often files are read without a notification, because some file systems send
	// none.
	lookEvery = time.Minute
	// remindEvery is how often an expiring certificate is logged.
	remindEvery = 24 * time.Hour
	// warnAhead is how long before its end a certificate is logged as expiring. For short-lived
	// certificates it is a third of their life.
	warnAhead = 30 * 24 * time.Hour
)

// Run reloads the files until ctx ends. Changed files become active. Files that cannot be used are
// logged once, and the previous state remains. Run also warns of certificates that expire soon. It
// returns nil.
func (s *Store) Run(ctx context.Context, ready func()) error {
	events, errs, watch, stop := s.watcher()
	defer stop()
	watch(s.directories())
	s.remind()
	ready()
	look, remind := time.NewTicker(lookEvery), time.NewTicker(remindEvery)
	defer look.Stop()
	defer remind.Stop()
	settled := time.NewTimer(0)
	if !settled.Stop() {
		<-settled.C
	}
	defer settled.Stop()
	for {
		select {
		case <-events:
			settled.Reset(settle)
		case err := <-errs:
			s.log.Warn("certificate files cannot be watched; they are read every "+lookEvery.String(), "error", err)
		case <-settled.C:
			s.look()
		case <-look.C:
			s.look()
		case <-s.woke:
			watch(s.directories())
		case <-remind.C:
			s.remind()
		case <-ctx.Done():
			return nil
		}
	}
}

// watcher returns the notifications about directories, a function that selects the directories, and
// one that stops it. If watching fails, it logs that and returns nil channels.
func (s *Store) watcher() (<-chan fsnotify.Event, <-chan error, func([]string), func()) {
	if len(s.paths()) == 0 {
		return nil, nil, func([]string) {}, func() {}
	}
	w, err := fsnotify.NewWatcher()
	if err != nil {
		s.log.Warn("certificate files cannot be watched; they are read every "+lookEvery.String(), "error", err)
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
				s.log.Warn("certificate files cannot be watched; they are read every "+lookEvery.String(), "dir", dir, "error", err)
			}
		}
	}
	return w.Events, w.Errors, watch, func() { _ = w.Close() }
}

// paths returns the files and directories in the settings.
func (s *Store) paths() []string {
	st := s.now.Load()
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

// directories returns the directories that change when one of the files is replaced: its own, and
// those of every symbolic link in its path. Some systems replace a link to a directory of files.
func (s *Store) directories() []string {
	var dirs []string
	add := func(dir string) {
		if !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	for _, p := range s.paths() {
		path, err := filepath.Abs(p)
		if err != nil {
			continue
		}
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			add(path)
		}
		for range 16 { // a limit for links that form a ring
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

// look reads the files, and activates them if they can be used.
func (s *Store) look() {
	st := s.now.Load()
	fresh, err := s.read(st, st.rpc, st.https, st.grpc)
	if err != nil {
		s.mu.Lock()
		news := s.last == nil || s.last.Error() != err.Error()
		s.last = err
		s.mu.Unlock()
		if news {
			s.log.Error("the changed certificate files are invalid; the previous certificates stay active", "error", err)
		}
		return
	}
	s.mu.Lock()
	mended := s.last != nil
	s.mu.Unlock()
	if mended && !fresh.differs(st) {
		s.log.Info("the certificate files are valid again and match the active certificates")
	}
	if mended || fresh.differs(st) {
		s.commit(fresh)
	}
}

// remind warns of certificates that expire soon.
func (s *Store) remind() {
	now := s.cfg.Now()
	st := s.now.Load()
	for _, m := range s.certificates() {
		if m.cert == st.automatic {
			continue // renewed automatically; the renewal logs its own errors
		}
		leaf := m.cert.Leaf
		ahead := min(warnAhead, leaf.NotAfter.Sub(leaf.NotBefore)/3)
		switch left := leaf.NotAfter.Sub(now); {
		case left <= 0:
			s.log.Error("the agent's certificate has expired: others refuse it; replace the file", "file", m.source, "expired", day(leaf.NotAfter))
		case left < ahead:
			s.log.Warn("the agent's certificate expires soon: replace the file, which the agent then loads", "file", m.source, "until", day(leaf.NotAfter), "left", left.Round(time.Minute))
		}
	}
}
