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

// SharedBinariesEnv is the environment variable that names the directory where the packages of one test run share the
// binaries they build. The sources must not change during the run. If the variable is empty, each package builds its
// own.
const SharedBinariesEnv = "CTL_TEST_PROGRAMS"

// Build compiles the current module's cmd/ctl into dir and returns the binary's path. tags are comma-separated build
// tags; releases have none. Build reuses the binary from the SharedBinariesEnv directory if it is there.
func Build(ctx context.Context, dir, tags string) (string, error) {
	return buildInto(ctx, dir, tags, "")
}

// BuildVersion is like Build without tags, but sets a release version.
func BuildVersion(ctx context.Context, dir, version string) (string, error) {
	return buildInto(ctx, dir, "", version)
}

// RaceEnv returns the environment entry that tells an agent built with RACE=1 where to report data races. Tests that
// start agents with their own environment must include it.
func RaceEnv() string { return "GORACE=" + os.Getenv("GORACE") }

func buildInto(ctx context.Context, dir, tags, version string) (string, error) {
	root, err := moduleRoot(ctx)
	if err != nil {
		return "", err
	}
	bin := filepath.Join(dir, binaryName())
	shared := os.Getenv(SharedBinariesEnv)
	if shared == "" {
		return bin, runMakeBuild(ctx, root, dir, tags, version)
	}
	sharedBin := sharedBinaryPath(shared, tags, version)
	if _, err := os.Stat(sharedBin); err != nil {
		if err := runMakeBuild(ctx, root, dir, tags, version); err != nil {
			return "", err
		}
		return bin, linkOrCopy(bin, sharedBin)
	}
	return bin, linkOrCopy(sharedBin, bin)
}

func sharedBinaryPath(dir, tags, version string) string {
	return filepath.Join(dir, fmt.Sprintf("%x", sha256.Sum256([]byte(tags+"\x00"+version)))[:16])
}

func binaryName() string {
	if os.PathSeparator == '\\' {
		return "ctl.exe"
	}
	return "ctl"
}

// linkOrCopy hard-links a binary, or copies it if the file system does not support that. The copy is renamed into
// place, so other processes never see a partial file.
func linkOrCopy(from, to string) error {
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	if err := os.Link(from, to); err == nil || errors.Is(err, fs.ErrExist) {
		return nil
	}
	data, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	tmp := fmt.Sprintf("%s.%d", to, os.Getpid())
	if err := os.WriteFile(tmp, data, 0o755); err != nil {
		return err
	}
	return os.Rename(tmp, to)
}

// runMakeBuild builds with `make build`, so that tests run the same binary as users. An empty version sets none.
func runMakeBuild(ctx context.Context, root, dir, tags, version string) error {
	cmd := exec.CommandContext(ctx, "make", "build", "BIN="+dir, "TAGS="+tags, "VERSION="+version, "COMMIT=", "DATE=")
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "MAKEFLAGS=") // drop the flags of the parent make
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
