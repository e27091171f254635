# Release artifacts. Run `make release-check` to validate this file, or `make snapshot` to build without publishing.
version: 2
project_name: ctl

before:
  hooks:
    - go mod verify
    - go run ./scripts/gen/cli -man build/man
    - go run ./scripts/gen/cli -completion build/completion
    - make site
    - tar --sort=name --owner=0 --group=0 --mtime={{ .CommitDate }} -czf build/site.tar.gz -C build site
    - make image VERSION={{ .Version }} COMMIT={{ .FullCommit }} DATE={{ .CommitDate }}

builds:
  - id: ctl
    main: ./cmd/ctl
    binary: ctl
    env: [CGO_ENABLED=0]
    goos: [linux, darwin, windows, freebsd]
    goarch: [amd64, arm64]
    # These flags must match `make build`; a test verifies this.
    flags: [-trimpath]
    ldflags:
      - -s -w
      - -X github.com/ctl-sh/ctl/internal/util/buildinfo.Version={{ .Version }}
      - -X github.com/ctl-sh/ctl/internal/util/buildinfo.Commit={{ .FullCommit }}
      - -X github.com/ctl-sh/ctl/internal/util/buildinfo.Date={{ .CommitDate }}
    mod_timestamp: "{{ .CommitTimestamp }}"

archives:
  - id: ctl
    formats: [tar.gz]
    name_template: "ctl_{{ .Version }}_{{ .Os }}_{{ .Arch }}"
    format_overrides:
      - goos: windows
        formats: [zip]
    files:
      - LICENSE
      - NOTICE
      - THIRD-PARTY-LICENSES
      - README.md
      - CHANGELOG.md
      - src: configs/**/*
      - src: scripts/packaging/ctl.service
      - src: build/man/*.1
      - src: build/completion/*

checksum:
  name_template: "ctl_{{ .Version }}_SHA256SUMS"
  algorithm: sha256
  extra_files: &files
    - glob: build/site.tar.gz
      name_template: "ctl_{{ .Version }}_documentation.tar.gz"
    - glob: build/ctl-image-amd64.tar
      name_template: "ctl_{{ .Version }}_image_amd64.tar"
    - glob: build/ctl-image-arm64.tar
      name_template: "ctl_{{ .Version }}_image_arm64.tar"

snapshot:
  version_template: "{{ incpatch .Version }}-dev+{{ .ShortCommit }}"

nfpms:
  - id: ctl
    package_name: ctl
    formats: [deb, rpm, apk]
    vendor: The ctl authors
    maintainer: The ctl authors <maintainers@ctl.invalid>
    homepage: https://github.com/ctl-sh/ctl
    description: |
      Consul-compatible service discovery and service mesh.
      Provides service discovery, health checks, a replicated KV store and a service
      mesh, with the agent and CLI in a single binary.
    license: Apache-2.0
    section: net
    bindir: /usr/bin
    umask: 0o022
    contents:
      - src: scripts/packaging/ctl.service
        dst: /usr/lib/systemd/system/ctl.service
        packager: deb
      - src: scripts/packaging/ctl.service
        dst: /usr/lib/systemd/system/ctl.service
        packager: rpm
      - src: scripts/packaging/ctl.openrc
        dst: /etc/init.d/ctl
        packager: apk
        file_info: {mode: 0755}
      - src: scripts/packaging/ctl.json
        dst: /etc/ctl.d/ctl.json
        type: config|noreplace
        file_info: {mode: 0640, group: ctl}
      - src: build/man/*.1
        dst: /usr/share/man/man1/
      - src: build/completion/ctl.bash
        dst: /usr/share/bash-completion/completions/ctl
      - src: build/completion/_ctl
        dst: /usr/share/zsh/vendor-completions/_ctl
      - src: build/completion/ctl.fish
        dst: /usr/share/fish/vendor_completions.d/ctl.fish
      - src: LICENSE
        dst: /usr/share/doc/ctl/copyright
      - src: NOTICE
        dst: /usr/share/doc/ctl/NOTICE
      - src: THIRD-PARTY-LICENSES
        dst: /usr/share/doc/ctl/THIRD-PARTY-LICENSES
      - src: README.md
        dst: /usr/share/doc/ctl/README.md
      - src: CHANGELOG.md
        dst: /usr/share/doc/ctl/CHANGELOG.md
      # Do not use "type: tree": it produces directory modes that apk rejects.
      - src: configs/
        dst: /usr/share/doc/ctl/examples
      - dst: /var/lib/ctl
        type: dir
        file_info: {mode: 0750, owner: ctl, group: ctl}
    scripts:
      preinstall: scripts/packaging/preinstall.sh
      postinstall: scripts/packaging/postinstall.sh
      preremove: scripts/packaging/preremove.sh
      postremove: scripts/packaging/postremove.sh
    apk:
      scripts:
        postupgrade: scripts/packaging/postinstall.sh

changelog:
  disable: true

release:
  draft: true
  extra_files: *files
  github:
    owner: ctl-sh
    name: ctl
