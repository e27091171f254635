package logging

import (
	"net"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"
)

// startFakeDaemon starts a listener like that of a syslog daemon.
func startFakeDaemon(t *testing.T, path string) *net.UnixConn {
	t.Helper()
	c, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(); _ = os.Remove(path) })
	return c
}

func receiveMessage(t *testing.T, c *net.UnixConn) string {
	t.Helper()
	if err := c.SetReadDeadline(time.Now().Add(30 * time.Second)); err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 64<<10)
	n, err := c.Read(b)
	if err != nil {
		t.Fatal(err)
	}
	return string(b[:n])
}

// tempSocketPath returns a path short enough for a socket.
func tempSocketPath(t *testing.T) string {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("no syslog")
	}
	dir, err := os.MkdirTemp("", "ctl") //nolint:usetesting // t.TempDir may be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return filepath.Join(dir, "s")
}

func TestSyslog(t *testing.T) {
	for _, c := range []struct {
		name string
		conf Config
		want string
	}{
		{"default facility", Config{}, `^<134>\w{3} [ \d]\d \d\d:\d\d:\d\d ctl\[\d+\]: agent: hello: k=v$`},
		{"facility in lower case", Config{SyslogFacility: "daemon"}, `^<30>.* ctl\[\d+\]: agent: hello: k=v$`},
		{"JSON is sent unmodified", Config{JSON: true}, `^<134>.* ctl\[\d+\]: \{"@level":"info","@message":"hello".*\}$`},
	} {
		t.Run(c.name, func(t *testing.T) {
			path := tempSocketPath(t)
			d := startFakeDaemon(t, path)
			var out syncBuffer
			c.conf.Syslog, c.conf.Console, c.conf.syslogPaths = true, &out, []string{"/nowhere/log", path}
			l := openTestLogs(t, c.conf)
			l.Logger().Debug("not this")
			l.Logger().Info("hello", "k", "v")
			if got := receiveMessage(t, d); !regexp.MustCompile(c.want).MatchString(got) {
				t.Errorf("got %q, want a match of %s", got, c.want)
			}
			if strings.Contains(out.String(), "syslog") {
				t.Errorf("console shows %q", out.String())
			}
		})
	}
}

func TestMissingSyslogDaemonIsReported(t *testing.T) {
	path := tempSocketPath(t)
	var out syncBuffer
	dir := t.TempDir()
	l, err := Open(Config{Syslog: true, File: dir, Console: &out, syslogPaths: []string{path}})
	if err != nil {
		t.Fatal(err)
	}
	l.Logger().Info("while it was stopped")
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	file, err := os.ReadFile(filepath.Join(dir, "ctl.log"))
	if err != nil {
		t.Fatal(err)
	}
	for name, got := range map[string]string{"console": out.String(), "file": string(file)} {
		if strings.Count(got, "[WARN]  agent: syslog daemon is unreachable") != 1 || !strings.Contains(got, "set enable_syslog to false") {
			t.Errorf("%s contains %q, want the warning once", name, got)
		}
		if !strings.Contains(got, "while it was stopped") {
			t.Errorf("%s lost the line", name)
		}
	}
}

func TestSyslogReconnects(t *testing.T) {
	path := tempSocketPath(t)
	w, err := newSyslogWriter("", []string{path})
	if err != nil {
		t.Fatal(err)
	}
	l := &Logs{}
	l.subs.Store(&[]*Subscription{})
	sub, err := l.Subscribe("INFO", false)
	if err != nil {
		t.Fatal(err)
	}
	defer sub.Close()
	w.report, w.format = l.newReporter(nil), l.formatInternalLine
	d := startFakeDaemon(t, path)
	quit := make(chan struct{})
	one := []queuedLine{{line: []byte("2026 [INFO]  agent: one\n")}}
	w.write(one, 0, quit)
	if got := receiveMessage(t, d); !strings.HasSuffix(got, ": agent: one") {
		t.Errorf("got %q", got)
	}
	// The daemon is restarted between two lines: no line is lost.
	_ = d.Close()
	_ = os.Remove(path)
	d = startFakeDaemon(t, path)
	w.write(one, 3, quit)
	if got := receiveMessage(t, d); !strings.HasSuffix(got, "agent: log lines dropped because syslog did not accept them: lines=3") {
		t.Errorf("got %q", got)
	}
	if got := receiveMessage(t, d); !strings.HasSuffix(got, ": agent: one") {
		t.Errorf("got %q", got)
	}
	// The daemon is stopped: the line is kept until quit is closed.
	_ = d.Close()
	_ = os.Remove(path)
	done := make(chan struct{})
	go func() { w.write(one, 0, quit); close(done) }()
	if got := string(<-sub.Lines()); !strings.Contains(got, "syslog daemon is unreachable") {
		t.Errorf("reports %q", got)
	}
	select {
	case <-done:
		t.Error("the line was given up before quit was closed")
	default:
	}
	close(quit)
	<-done
	// The daemon is started again, which is reported once.
	startFakeDaemon(t, path)
	w.write(one, 0, make(chan struct{}))
	if got := string(<-sub.Lines()); !strings.Contains(got, "connected to the syslog daemon") {
		t.Errorf("reports %q", got)
	}
	if err := w.close(); err != nil {
		t.Error(err)
	}
}

func TestSeverity(t *testing.T) {
	for _, c := range []struct {
		name string
		want int
	}{{"TRACE", 7}, {"DEBUG", 7}, {"INFO", 6}, {"WARN", 4}, {"ERROR", 3}} {
		t.Run(c.name, func(t *testing.T) {
			l, err := ParseLevel(c.name)
			if err != nil {
				t.Fatal(err)
			}
			if got := syslogSeverity(l); got != c.want {
				t.Errorf("got %d, want %d", got, c.want)
			}
		})
	}
}
