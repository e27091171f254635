package outfile_test

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"
	"testing"

	"github.com/ctl-sh/ctl/internal/util/outfile"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantContent(t *testing.T, name, want string) {
	t.Helper()
	if got, err := os.ReadFile(name); string(got) != want {
		t.Errorf("%s has %q (%v), want %q", name, got, err, want)
	}
}

func wantType(t *testing.T, name string, want fs.FileMode) {
	t.Helper()
	info, err := os.Lstat(name)
	must(t, err)
	if got := info.Mode().Type(); got != want {
		t.Errorf("%s has type %v, want %v", name, got, want)
	}
}

func TestLinksAreFollowed(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.MkdirAll("a/b", 0o700))
	must(t, os.WriteFile("a/old", []byte("old"), 0o644))
	for link, target := range map[string]string{"dir": "a/b", "a/b/up": "../old", "chain": "dir/up", "dangling": "dir/../new"} {
		must(t, os.Symlink(target, link))
	}
	for link, file := range map[string]string{"chain": "a/old", "dangling": "a/new"} {
		must(t, outfile.WriteBytes(link, []byte("secret")))
		wantType(t, link, fs.ModeSymlink)
		wantContent(t, file, "secret")
		if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: got %v (%v), want mode 0600", file, info, err)
		}
	}

	broken := errors.New("broken")
	err := outfile.Write("chain", func(f *os.File) error {
		_, _ = f.WriteString("half")
		return broken
	})
	if left, _ := os.ReadDir("a"); !errors.Is(err, broken) || len(left) != 3 {
		t.Errorf("a failed write: got %v and the files %v, want its error and no new file", err, left)
	}
	wantContent(t, "a/old", "secret")
}

func TestPipesAreWrittenInPlace(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, syscall.Mkfifo("pipe", 0o600))
	reader, err := os.OpenFile("pipe", os.O_RDONLY|syscall.O_NONBLOCK, 0)
	must(t, err)
	defer reader.Close()
	must(t, outfile.WriteBytes("pipe", []byte("secret")))
	wantType(t, "pipe", fs.ModeNamedPipe)
	if got, err := io.ReadAll(reader); string(got) != "secret" {
		t.Errorf("the reader got %q (%v), want the content", got, err)
	}
}

func TestDescriptorsAreAppendedTo(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.WriteFile("log", []byte("old "), 0o600))
	file, err := os.OpenFile("log", os.O_WRONLY|os.O_APPEND, 0)
	must(t, err)
	defer file.Close()
	must(t, outfile.WriteBytes(fmt.Sprint("/dev/fd/", file.Fd()), []byte("new")))
	wantContent(t, "log", "old new")
}

func TestUnusableNames(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.Symlink("loop", "loop"))
	for _, name := range []string{".", "loop", "missing/file", "missing/"} {
		if err := outfile.WriteBytes(name, nil); err == nil {
			t.Errorf("%q: got no error, want one", name)
		}
	}
}
