package main

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// familiarName is the image's name after it is loaded from an archive.
const familiarName = "ctl:latest"

// release describes the binaries in an image.
type release struct {
	Version, Commit string
	Date            time.Time
	Licenses        string // directory of the license files
}

// platformImage is the image for one Linux architecture.
type platformImage struct {
	v1.Image
	Architecture string
}

// buildImage returns the image with the binaries in dir, which is named after their architecture. The build is
// reproducible.
func buildImage(dir string, rel release) (platformImage, error) {
	content, err := imageFiles(dir, rel.Licenses)
	if err != nil {
		return platformImage{}, err
	}
	packed, err := encodeTar(content)
	if err != nil {
		return platformImage{}, err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(packed)), nil },
		tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching)
	if err != nil {
		return platformImage{}, err
	}
	arch := filepath.Base(dir)
	base := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	image, err := mutate.ConfigFile(base, &v1.ConfigFile{
		Architecture: arch,
		OS:           "linux",
		Created:      v1.Time{Time: rel.Date},
		RootFS:       v1.RootFS{Type: "layers"},
		Config:       containerConfig(rel),
	})
	if err != nil {
		return platformImage{}, err
	}
	image, err = mutate.Append(image, mutate.Addendum{
		Layer:   layer,
		History: v1.History{Created: v1.Time{Time: rel.Date}, CreatedBy: "make image"},
	})
	return platformImage{image, arch}, err
}

// containerConfig returns the image's runtime configuration. The ports, volume and default command match Consul's
// image.
func containerConfig(rel release) v1.Config {
	c := v1.Config{
		User:       fmt.Sprintf("%d:%d", userID, groupID), // numeric, so that Kubernetes can verify that it is not root
		Env:        []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"},
		Entrypoint: []string{"entrypoint"},
		Cmd:        []string{"agent", "-dev", "-client", "0.0.0.0"},
		Volumes:    map[string]struct{}{"/consul/data": {}},
		Labels: map[string]string{
			"org.opencontainers.image.title":       "ctl",
			"org.opencontainers.image.description": "Consul-compatible cluster agent",
			"org.opencontainers.image.source":      "https://github.com/ctl-sh/ctl",
			"org.opencontainers.image.licenses":    "Apache-2.0",
			"org.opencontainers.image.version":     rel.Version,
		},
		ExposedPorts: map[string]struct{}{},
	}
	if rel.Commit != "" {
		c.Labels["org.opencontainers.image.revision"] = rel.Commit
	}
	for _, port := range []string{"8300/tcp", "8301/tcp", "8301/udp", "8302/tcp", "8302/udp", "8500/tcp", "8600/tcp", "8600/udp"} {
		c.ExposedPorts[port] = struct{}{}
	}
	return c
}

// multiArchIndex returns the image index from which each host pulls the image for its architecture.
func multiArchIndex(images ...platformImage) v1.ImageIndex {
	var list []mutate.IndexAddendum
	for _, image := range images {
		list = append(list, mutate.IndexAddendum{Add: image, Descriptor: v1.Descriptor{
			Platform: &v1.Platform{OS: "linux", Architecture: image.Architecture},
		}})
	}
	return mutate.AppendManifests(mutate.IndexMediaType(empty.Index, types.OCIImageIndex), list...)
}

// writeArchive writes the image as a tar file in the OCI image layout. manifest.json, which is not part of that
// standard, is for Docker versions that read only their own format.
func (image platformImage) writeArchive(to *os.File) error {
	manifest, err := image.RawManifest()
	if err != nil {
		return err
	}
	conf, err := image.RawConfigFile()
	if err != nil {
		return err
	}
	layers, err := image.Layers()
	if err != nil {
		return err
	}
	var content []file
	blob := func(b []byte) (string, error) {
		hash, _, err := v1.SHA256(bytes.NewReader(b))
		path := "blobs/sha256/" + hash.Hex
		content = append(content, file{name: path, mode: 0o644, content: b})
		return path, err
	}
	docker := struct {
		Config           string
		RepoTags, Layers []string
	}{RepoTags: []string{familiarName}}
	if _, err := blob(manifest); err != nil {
		return err
	}
	if docker.Config, err = blob(conf); err != nil {
		return err
	}
	for _, layer := range layers {
		r, err := layer.Compressed()
		if err != nil {
			return err
		}
		b, err := io.ReadAll(r)
		if err != nil {
			return err
		}
		path, err := blob(b)
		if err != nil {
			return err
		}
		docker.Layers = append(docker.Layers, path)
	}
	named := mutate.AppendManifests(mutate.IndexMediaType(empty.Index, types.OCIImageIndex), mutate.IndexAddendum{Add: image, Descriptor: v1.Descriptor{
		Platform: &v1.Platform{OS: "linux", Architecture: image.Architecture},
		Annotations: map[string]string{
			"org.opencontainers.image.ref.name": "latest",
			"io.containerd.image.name":          "docker.io/library/" + familiarName,
		},
	}})
	list, err := named.RawManifest()
	if err != nil {
		return err
	}
	forDocker, err := json.Marshal([]any{docker})
	if err != nil {
		return err
	}
	packed, err := encodeTar(append([]file{
		{name: "oci-layout", mode: 0o644, content: []byte(`{"imageLayoutVersion":"1.0.0"}`)},
		{name: "index.json", mode: 0o644, content: list},
		{name: "manifest.json", mode: 0o644, content: forDocker},
		{name: "blobs/", mode: 0o755},
		{name: "blobs/sha256/", mode: 0o755},
	}, content...))
	if err != nil {
		return err
	}
	_, err = to.Write(packed)
	return err
}

// file is a file in a tar archive: a directory if its name ends with a slash, and a symbolic link if it has a target.
type file struct {
	name     string
	mode     int64
	uid, gid int
	content  []byte
	target   string
	xattrs   map[string]string // extended attributes
}

// encodeTar returns files as a tar archive. It omits timestamps, so that the archive is reproducible.
func encodeTar(files []file) ([]byte, error) {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, f := range files {
		header := &tar.Header{Name: f.name, Mode: f.mode, Uid: f.uid, Gid: f.gid, Size: int64(len(f.content)), Linkname: f.target, ModTime: time.Unix(0, 0)}
		switch {
		case f.target != "":
			header.Typeflag, header.Mode = tar.TypeSymlink, 0o777
		case f.name[len(f.name)-1] == '/':
			header.Typeflag = tar.TypeDir
		default:
			header.Typeflag = tar.TypeReg
		}
		for name, value := range f.xattrs {
			if header.PAXRecords == nil {
				header.PAXRecords = map[string]string{}
			}
			header.PAXRecords["SCHILY.xattr."+name] = value
		}
		if err := w.WriteHeader(header); err != nil {
			return nil, fmt.Errorf("%s: %w", f.name, err)
		}
		if _, err := w.Write(f.content); err != nil {
			return nil, fmt.Errorf("%s: %w", f.name, err)
		}
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}
