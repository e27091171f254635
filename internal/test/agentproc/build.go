package agentproc

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// SharedPrograms is the environment variable with the directory in which the packages of one
// test run share the programs that they build. The sources must not change during the run. If
// the variable is empty, each package builds its own.
const SharedPrograms = "CTL_TEST_PROGRAMS"

// Build compiles cmd/ctl of the module that contains the working directory into dir and returns
// the path of the program. tags are build tags, separated by commas; releases have none. If
// SharedPrograms has the program already, Build takes it from there.
func Build(ctx context.Context, dir, tags string) (string, error) {
	return buildInto(ctx, dir, tags, "")
}

// BuildVersion is Build without tags and with the version of a release.
func BuildVersion(ctx context.Context, dir, version string) (string, error) {
	return buildInto(ctx, dir, "", version)
}

func buildInto(ctx context.Context, dir, tags, version string) (string, error) {
	root, err := moduleRoot(ctx)
	if err != nil {
		return "", err
	}
	bin := filepath.Join(dir, programName())
	shared := os.Getenv(SharedPrograms)
	if shared == "" {
		return bin, compile(ctx, root, dir, tags, version)
	}
	kept := sharedName(shared, tags, version)
	if _, err := os.Stat(kept); err != nil {
		if err := compile(ctx, root, dir, tags, version); err != nil {
			return "", err
		}
		return bin, put(bin, kept)
	}
	return bin, put(kept, bin)
}

// sharedName returns the path of a shared program with the given tags and version.
func sharedName(dir, tags, version string) string {
	return filepath.Join(dir, fmt.Sprintf("%x", sha256.Sum256([]byte(tags+"\x00"+version)))[:16])
}

func programName() string {
	if os.PathSeparator == '\\' {
		return "ctl.exe"
	}
	return "ctl"
}

// put links a program to a second path, or copies it if the file system allows no link. The copy
// is complete before it gets its name, for other processes that look for it.
func put(from, to string) error {
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	if err := os.Link(from, to); err == nil || errors.Is(err, fs.ErrExist) {
		return nil
	}
	program, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	part := fmt.Sprintf("%s.%d", to, os.Getpid())
	if err := os.WriteFile(part, program, 0o755); err != nil {
		return err
	}
	return os.Rename(part, to)
}

// compile builds the program with `make build`, so that tests run the same program as users. An
// empty version sets none.
func compile(ctx context.Context, root, dir, tags, version string) error {
	cmd := exec.CommandContext(ctx, "make", "build", "BIN="+dir, "TAGS="+tags, "VERSION="+version, "COMMIT=", "DATE=")
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "MAKEFLAGS=") // without the options of the make that runs the tests
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build ctl: %w\n%s", err, out)
	}
	return nil
}

func moduleRoot(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, "go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("find the module: %w", err)
	}
	mod := strings.TrimSpace(string(out))
	if mod == "" || mod == os.DevNull {
		return "", errors.New("find the module: not inside one")
	}
	return filepath.Dir(mod), nil
}
