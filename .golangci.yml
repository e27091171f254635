# golangci-lint v2 (make lint). The import rule and the allowed libraries are checked by internal/test/arch.
version: "2"
run:
  build-tags: [failpoint]
  timeout: 40m # two busy cores
linters:
  default: none
  enable:
    - copyloopvar
    - depguard
    - errcheck
    - errorlint
    - exhaustive
    - govet
    - ineffassign
    - misspell
    - modernize
    - nolintlint
    - revive
    - sloglint
    - staticcheck
    - unparam
    - unused
    - usetesting
  settings:
    depguard:
      rules:
        log:
          # These hand a *log.Logger to a library, or are test binaries.
          files:
            - "!**/internal/util/logging/*.go"
            - "!**/internal/cluster/gossip/**"
            - "!**/internal/httpapi/httpserver/*.go"
            - "!**/internal/test/**"
            - "!$test"
          deny:
            - pkg: log$
              desc: log with log/slog; libraries that want a *log.Logger get logging.StdLog
        cli:
          files: ["**/internal/cli/**/*.go", "!**/internal/cli/cmd/snapshot/*.go"] # snapshot inspect reads the file format
          deny:
            - pkg: github.com/ctl-sh/ctl/internal/state/store
              desc: commands speak HTTP only
            - pkg: github.com/ctl-sh/ctl/internal/cluster/consensus
              desc: commands speak HTTP only
        retired:
          deny:
            - pkg: golang.org/x/exp
              desc: use the standard library
    errcheck:
      exclude-functions:
        - (io.Closer).Close
        - (*os.File).Close
        - (*os.Root).Close
        - (*google.golang.org/grpc.ClientConn).Close
        - golang.org/x/sys/unix.Close
        - (net.Conn).Close
        - (net.Listener).Close
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - io.WriteString
        - (net/http.ResponseWriter).Write
        # Flush reports the errors of earlier writes.
        - (*bufio.Writer).WriteByte
        - (*bufio.Writer).WriteString
        # Cleanup: nothing can be done about a file that remains.
        - os.Remove
        - os.RemoveAll
    exhaustive:
      default-signifies-exhaustive: true
    misspell:
      locale: US
      mode: restricted # comments only: printed text is compared with that of Consul
    modernize:
      disable: [stringsbuilder] # a sentence of a few words reads better with +=
    staticcheck:
      # QF are rewrites that are often no better; ST10xx are revive's.
      checks: ["all", "-QF*", "-ST1000", "-ST1003", "-ST1016", "-ST1020", "-ST1021", "-ST1022"]
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        # Methods of unexported types mostly implement an interface, which documents them.
        - name: exported
          arguments: [sayRepetitiveInsteadOfStutters]
        - name: package-comments
        - name: context-as-argument
        - name: error-naming
        - name: error-strings
        - name: receiver-naming
        - name: var-naming
          arguments: [[], [], [{skip-package-name-checks: true}]]
    sloglint:
      no-global: all
      no-mixed-args: true
      key-naming-case: snake
  exclusions:
    generated: lax
    paths: ["_gen\\.go$"]
    rules:
      # A test notices an error in its next assertion, and a helper's parameter may have one value in all calls.
      - path: _test\.go
        linters: [errcheck, errorlint, unparam]
      - source: colour-blind # the name of a theme
        linters: [misspell]
formatters:
  enable: [gofmt]
  settings:
    gofmt:
      simplify: true
