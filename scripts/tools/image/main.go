// Command image writes ctl's container image without a container engine. `make image` builds the binaries and runs it:
//
//	go run -C scripts/tools ./image -programs ../../build/image -out ../../build [-version 1.0.0] [-push registry.example.com/ctl:1.0.0]
//
// The -programs directory has a subdirectory for each architecture, such as amd64, with ctl and entrypoint. For each of
// them the command writes ctl-image-ARCH.tar, which Docker, Podman, skopeo and containerd read. With -push it also
// uploads the images of all architectures under one name, with the credentials of `docker login`.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote"
)

func main() {
	binaries := flag.String("programs", "", "`directory` containing the binaries")
	out := flag.String("out", ".", "`directory` to write the image archives to")
	push := flag.String("push", "", "image `name` to push to")
	rel := release{Licenses: "../.."}
	flag.StringVar(&rel.Version, "version", "dev", "release `version`")
	flag.StringVar(&rel.Commit, "commit", "", "source `commit`")
	flag.Func("date", "commit `time`, such as 2026-12-24T12:00:00Z", func(text string) (err error) {
		if text != "" { // the sources may come without git
			rel.Date, err = time.Parse(time.RFC3339, text)
		}
		return err
	})
	flag.Parse()
	if err := writeImages(*binaries, *out, *push, rel); err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

func writeImages(binaries, out, push string, rel release) error {
	var to name.Tag
	if push != "" {
		var err error
		if to, err = name.NewTag(push, name.StrictValidation); err != nil {
			return fmt.Errorf("-push: %w; write REGISTRY/NAME:VERSION", err)
		}
	}
	dirs, err := filepath.Glob(filepath.Join(binaries, "*", "ctl"))
	if err != nil {
		return err
	}
	if len(dirs) == 0 {
		return fmt.Errorf("ARCHITECTURE/ctl not found in %s; run `make image` to build it", binaries)
	}
	var built []platformImage
	for _, dir := range dirs {
		dir = filepath.Dir(dir)
		image, err := buildImage(dir, rel)
		if err != nil {
			return err
		}
		built = append(built, image)
		file := filepath.Join(out, "ctl-image-"+image.Architecture+".tar")
		if err := writeFile(file, image.writeArchive); err != nil {
			return fmt.Errorf("write %s: %w", file, err)
		}
		fmt.Println(file)
	}
	if push == "" {
		return nil
	}
	if err := remote.WriteIndex(to, multiArchIndex(built...), remote.WithAuthFromKeychain(authn.DefaultKeychain)); err != nil {
		return fmt.Errorf("push to %s: %w", to, err)
	}
	fmt.Println(to)
	return nil
}

// writeFile creates a file, and removes it again on error.
func writeFile(file string, content func(*os.File) error) error {
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	if err := errors.Join(content(f), f.Close()); err != nil {
		os.Remove(file)
		return err
	}
	return nil
}
