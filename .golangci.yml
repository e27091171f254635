# golangci-lint v2 (make lint). The layer table and the homes of foreign libraries are a test
# (internal/test/arch); depguard repeats the ones that are easiest to get wrong, so that an editor says so early.
version: "2"
run:
  build-tags: [failpoint]
  timeout: 40m # two cores that do other things as well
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
        hclog:
          files: ["!**/internal/logging/*.go", "!**/internal/server/autopilot*.go", "!**/internal/consensus/raftlogger.go", "!$test"]
          deny:
            - pkg: github.com/hashicorp/go-hclog
              desc: log with log/slog; libraries that want hclog get logging.HCLog
        log:
          files: ["!**/internal/logging/*.go", "!**/internal/gossip/**", "!**/internal/httpapi/*.go", "!$test"]
          deny:
            - pkg: log$
              desc: log with log/slog; libraries that want a *log.Logger get logging.StdLog
        cli:
          files: ["**/internal/cli/**/*.go"]
          deny:
            - pkg: github.com/ctl-sh/ctl/internal/state/store
              desc: commands speak HTTP only
            - pkg: github.com/ctl-sh/ctl/internal/cluster/consensus
              desc: commands speak HTTP only
        retired:
          deny:
            - pkg: github.com/pkg/errors
              desc: use errors and fmt.Errorf
            - pkg: io/ioutil
              desc: use os and io
            - pkg: golang.org/x/exp
              desc: use the standard library
    errcheck:
      exclude-functions:
        - (io.Closer).Close
        - (*os.File).Close
        - (net.Conn).Close
        - (net.Listener).Close
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - io.WriteString
        - (net/http.ResponseWriter).Write
        # Flush tells what writing met before.
        - (*bufio.Writer).WriteByte
        - (*bufio.Writer).WriteString
        # Tidying up: nothing can be done about what stays.
        - os.Remove
        - os.RemoveAll
    exhaustive:
      default-signifies-exhaustive: true
    modernize:
      disable: [stringsbuilder] # a sentence of a few words reads better with +=
    staticcheck:
      # QF are rewritings that are as often worse; ST10xx are revive's.
      checks: ["all", "-QF*", "-ST1000", "-ST1003", "-ST1016", "-ST1020", "-ST1021", "-ST1022"]
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        # Methods of unexported types are mostly those of an interface, which has their contracts.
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
      # A test finds out by what it looks at next, and its helpers may take what all of today's callers give.
      - path: _test\.go
        linters: [errcheck, errorlint, unparam]
formatters:
  enable: [gofmt]
  settings:
    gofmt:
      simplify: true
