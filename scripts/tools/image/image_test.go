package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"log"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/validate"
)

var rel = release{Version: "1.2.3", Commit: "abc", Date: time.Date(2026, 12, 24, 12, 0, 0, 0, time.UTC), Licenses: "../../.."}

// fakeBinaries returns a directory with placeholder binaries for two architectures.
func fakeBinaries(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for _, arch := range []string{"amd64", "arm64"} {
		if err := os.Mkdir(filepath.Join(dir, arch), 0o755); err != nil {
			t.Fatal(err)
		}
		for _, binaryName := range []string{"ctl", "entrypoint"} {
			if err := os.WriteFile(filepath.Join(dir, arch, binaryName), []byte(binaryName+" for "+arch), 0o755); err != nil {
				t.Fatal(err)
			}
		}
	}
	return dir
}

// extractTar extracts the regular files of a tar archive into a new directory.
func extractTar(t *testing.T, archive []byte) string {
	t.Helper()
	dir := t.TempDir()
	for r := tar.NewReader(bytes.NewReader(archive)); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			return dir
		}
		if err != nil {
			t.Fatal(err)
		}
		if header.Typeflag != tar.TypeReg {
			continue
		}
		path := filepath.Join(dir, header.Name)
		content, err := io.ReadAll(r)
		if err := errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, content, 0o644)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestArchivesAreImagesForEachArchitecture(t *testing.T) {
	t.Parallel()
	in, out := fakeBinaries(t), t.TempDir()
	if err := writeImages(in, out, "", rel); err != nil {
		t.Fatal(err)
	}
	for _, arch := range []string{"amd64", "arm64"} {
		archive, err := os.ReadFile(filepath.Join(out, "ctl-image-"+arch+".tar"))
		if err != nil {
			t.Fatal(err)
		}
		dir := extractTar(t, archive)
		images, err := layout.ImageIndexFromPath(dir)
		if err != nil {
			t.Fatal(err)
		}
		if err := validate.Index(images); err != nil {
			t.Errorf("%s: the archive is no valid OCI image layout: %v", arch, err)
		}
		manifest, err := images.IndexManifest()
		if err != nil || len(manifest.Manifests) != 1 || manifest.Manifests[0].Platform.String() != "linux/"+arch {
			t.Errorf("%s: index.json has %+v, %v, want one image for linux/%[1]s", arch, manifest, err)
		}

		var docker []struct {
			Config           string
			RepoTags, Layers []string
		}
		text, err := os.ReadFile(filepath.Join(dir, "manifest.json"))
		if err := errors.Join(err, json.Unmarshal(text, &docker)); err != nil {
			t.Fatal(err)
		}
		if len(docker) != 1 || !slices.Equal(docker[0].RepoTags, []string{familiarName}) {
			t.Fatalf("%s: manifest.json has %s, want one image %s", arch, text, familiarName)
		}
		for _, blob := range append(docker[0].Layers, docker[0].Config) {
			if _, err := os.Stat(filepath.Join(dir, blob)); err != nil {
				t.Errorf("%s: manifest.json: %v", arch, err)
			}
		}
		packed, err := os.Open(filepath.Join(dir, docker[0].Layers[0]))
		if err != nil {
			t.Fatal(err)
		}
		defer packed.Close()
		layer, err := gzip.NewReader(packed)
		if err != nil {
			t.Fatal(err)
		}
		content, err := io.ReadAll(layer)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(filepath.Join(extractTar(t, content), "usr/bin/ctl")); err != nil || string(got) != "ctl for "+arch {
			t.Errorf("%s: /usr/bin/ctl is %q, %v", arch, got, err)
		}
	}

	again := t.TempDir()
	if err := writeImages(in, again, "", rel); err != nil {
		t.Fatal(err)
	}
	first, err := os.ReadFile(filepath.Join(out, "ctl-image-amd64.tar"))
	second, err2 := os.ReadFile(filepath.Join(again, "ctl-image-amd64.tar"))
	if err := errors.Join(err, err2); err != nil || !bytes.Equal(first, second) {
		t.Errorf("a second archive of the same programs differs, %v", err)
	}
}

// Registries get one multi-architecture image.
func TestPush(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	defer server.Close()
	to := strings.TrimPrefix(server.URL, "http://") + "/ctl:1.2.3"
	if err := writeImages(fakeBinaries(t), t.TempDir(), to, rel); err != nil {
		t.Fatal(err)
	}
	tag, err := name.NewTag(to)
	if err != nil {
		t.Fatal(err)
	}
	images, err := remote.Index(tag)
	if err != nil {
		t.Fatal(err)
	}
	if err := validate.Index(images); err != nil {
		t.Error(err)
	}
	manifest, err := images.IndexManifest()
	if err != nil {
		t.Fatal(err)
	}
	var platforms []string
	for _, m := range manifest.Manifests {
		platforms = append(platforms, m.Platform.String())
	}
	if want := []string{"linux/amd64", "linux/arm64"}; !slices.Equal(platforms, want) {
		t.Errorf("the registry has images for %q, want %q", platforms, want)
	}
}

func TestInvalidArguments(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ binaries, push, want string }{
		{t.TempDir(), "", "; run `make image` to build it"},
		{fakeBinaries(t), "registry.example.com/ctl", "write REGISTRY/NAME:VERSION"},
	} {
		if err := writeImages(tt.binaries, t.TempDir(), tt.push, rel); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("push %q: got %v, want %q", tt.push, err, tt.want)
		}
	}
}
