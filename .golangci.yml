# make lint. The import rules are in internal/testkit/archtest.
version: "2"

run:
  tests: true
  allow-parallel-runners: true # or a run in another worktree would fail this one

linters:
  default: none
  enable:
    - errcheck     # a dropped error hides a full disk
    - errorlint    # errors are wrapped: compare with errors.Is and errors.As
    - govet        # the checks of go vet; `make cross` runs them for other systems
    - ineffassign
    - misspell
    - noctx        # a request without a context cannot be ended
    - sloglint     # key names are constants, no global logger
    - staticcheck
    - unconvert
    - unused
  settings:
    errcheck:
      exclude-functions:
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - (net/http.ResponseWriter).Write # the client may be gone
        - (net.Conn).SetDeadline          # fails on a closed connection alone, as the next read will
        - encoding/hex.Decode             # of what has been decoded before
    staticcheck:
      checks:
        - all
        - -ST1000
        - -ST1003
        - -ST1016
        - -ST1020
        - -ST1021
        - -ST1022
        - -QF*    # ways to write the same thing
        - -S1016  # an event and a command are not the same thing where their fields are
    sloglint:
      no-global: all
  exclusions:
    presets: [std-error-handling] # Close and Remove on the way out of an error
    rules:
      - {path: _test\.go, linters: [errcheck, noctx, sloglint]}
      - {path: "^(pluginapi|strategies|internal/protocol/decision)/", linters: [errorlint]} # errors.As needs reflection
      - {source: "http.ErrAbortHandler", linters: [errorlint]}                     # what was recovered is no error yet
      - {text: "net.Listen", linters: [noctx]}                                     # a listener at the start waits for nothing
      - {path: internal/testkit/archtest/testdata, linters: [staticcheck, unused]}
      - {path: gokernels/, linters: [unused]}                                        # go:wasmexport: a host calls them

formatters:
  enable: [gofmt]
