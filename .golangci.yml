# make lint. The import rules are those of internal/testkit/archtest, which is what CI runs; here they reach editors.
version: "2"

run:
  tests: true

linters:
  default: none
  enable:
    - depguard     # import rules
    - errcheck     # a dropped error hides a full disk
    - errorlint    # errors are wrapped: compare with errors.Is and errors.As
    - govet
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
    depguard:
      rules:
        serf:
          list-mode: lax
          files: ["!**/internal/cluster/gossip/**"]
          deny:
            - {pkg: github.com/hashicorp/serf, desc: "membership is a hint; nothing else may come to depend on how it is spread (internal/cluster/gossip)"}
            - {pkg: github.com/hashicorp/memberlist, desc: "membership is a hint; nothing else may come to depend on how it is spread (internal/cluster/gossip)"}
        raft:
          list-mode: lax
          files: ["!**/internal/cluster/consensus/**"]
          deny:
            - {pkg: github.com/hashicorp/raft, desc: "the log is reached through one thin shell (internal/cluster/consensus)"}
            - {pkg: github.com/hashicorp/raft-wal, desc: "the log is reached through one thin shell (internal/cluster/consensus)"}
            - {pkg: github.com/hashicorp/raft-autopilot, desc: "the log is reached through one thin shell (internal/cluster/consensus)"}
        wazero:
          list-mode: lax
          files: ["!**/host/**"]
          deny:
            - {pkg: github.com/tetratelabs/wazero, desc: "no guest may run but metered, limited and from its image (host)"}
        grpc:
          list-mode: lax
          files: ["!**/internal/net/transport/**", "!**/internal/base/tracing/tracingtest/**"]
          deny:
            - {pkg: google.golang.org/grpc, desc: "its stream sits behind a small interface (internal/net/transport)"}
        fsnotify:
          list-mode: lax
          files: ["!**/internal/base/filewatch/**"]
          deny:
            - {pkg: github.com/fsnotify/fsnotify, desc: "what a kernel says of files is a hint (internal/base/filewatch)"}
        wasmbin:
          list-mode: strict
          files: ["**/host/internal/wasmbin/*.go", "!$test"]
          allow: [$gostd]
        fuel:
          list-mode: strict
          files: ["**/host/internal/fuel/*.go", "!$test"]
          allow: [$gostd, github.com/droverhq/drover/host/internal/wasmbin]
        of-reference:
          list-mode: strict
          files: ["**/host/internal/reference/*.go", "!$test"]
          allow: [$gostd, github.com/droverhq/drover/host/internal/wasmbin]
        reference:
          list-mode: lax
          files: ["**/*.go", "!**/host/internal/reference/**", "!$test"]
          deny:
            - {pkg: github.com/droverhq/drover/host/internal/reference, desc: "it is what the engines are held against, and no way to run a guest"}
        harness:
          list-mode: lax
          files: ["**/*.go", "!$test"]
          deny:
            - {pkg: github.com/droverhq/drover/host/harness$, desc: "it brings testing along; what needs none of it is host/harness/lab"}
        examples:
          list-mode: lax
          files: ["**/*.go", "!**/internal/cli/**", "!**/plugins-examples/**", "!$test"]
          deny:
            - {pkg: github.com/droverhq/drover/plugins-examples, desc: "they are for people to start from, and no part of a node"}
        pluginapi:
          list-mode: strict
          files: ["**/pluginapi/*.go", "!**/pluginapi/snapshotfile/*.go", "!$test"]
          allow: [$gostd]
        strategies:
          list-mode: strict
          files: ["**/strategies/balanced/**", "**/strategies/hash/**", "**/strategies/leastshard/**", "**/strategies/rendezvous/**", "!$test"]
          allow: [$gostd, github.com/droverhq/drover/pluginapi, github.com/droverhq/drover/strategies]
          deny:
            - {pkg: time, desc: "a strategy is a function of its input"}
            - {pkg: os, desc: "a strategy is a function of its input"}
            - {pkg: math/rand, desc: "a strategy is a function of its input"}
        core:
          list-mode: lax
          files: ["**/sharding/coordinator/**", "**/sharding/region/**", "**/sharding/migration/**", "**/sharding/protocol/**", "**/sharding/placement/**", "**/sharding/simulation/**", "**/internal/cluster/scheduler/**", "!$test"]
          allow: [github.com/droverhq/drover/internal/storage/commitgate, github.com/droverhq/drover/internal/cluster/health, github.com/droverhq/drover/internal/cluster/lease, github.com/droverhq/drover/internal/data/split, github.com/droverhq/drover/internal/cluster/scheduler, github.com/droverhq/drover/internal/base/selector]
          deny:
            - {pkg: net, desc: "the machines must be the same in the simulation, in tests and in a node"}
            - {pkg: os, desc: "the machines must be the same in the simulation, in tests and in a node"}
            - {pkg: context, desc: "the machines wait for nothing"}
            - {pkg: sync, desc: "one goroutine owns a machine"}
            - {pkg: log/slog, desc: "the shell logs"}
            - {pkg: github.com/droverhq/drover/internal, desc: "imports point one way"}
            - {pkg: github.com/droverhq/drover/host, desc: "imports point one way"}
            - {pkg: github.com/droverhq/drover/node, desc: "imports point one way"}
        adapters:
          list-mode: lax
          files: ["**/internal/**", "**/host/**", "**/router/**", "**/sharding/**", "!**/internal/cli/**"]
          deny:
            - {pkg: github.com/droverhq/drover/node$, desc: "imports point one way: cmd, internal/cli, node, adapters, sharding"}
            - {pkg: github.com/droverhq/drover/cmd, desc: "imports point one way: cmd, internal/cli, node, adapters, sharding"}
        httpapi:
          list-mode: lax
          files: ["**/internal/api/httpapi/**"]
          deny:
            - {pkg: github.com/droverhq/drover/internal/cluster/gossip, desc: "handlers see interfaces that they declare"}
            - {pkg: github.com/droverhq/drover/internal/cluster/consensus, desc: "handlers see interfaces that they declare"}
            - {pkg: github.com/droverhq/drover/host, desc: "handlers see interfaces that they declare"}
  exclusions:
    presets: [std-error-handling] # Close and Remove on the way out of an error
    rules:
      - {path: _test\.go, linters: [errcheck, noctx, sloglint]}
      - {path: "^(pluginapi|strategies|sharding/placement)/", linters: [errorlint]} # errors.As brings reflection into guests
      - {source: "http.ErrAbortHandler", linters: [errorlint]}                     # what was recovered is no error yet
      - {text: "net.Listen", linters: [noctx]}                                     # a listener at the start waits for nothing
      - {path: internal/testkit/archtest/testdata, linters: [depguard, staticcheck, unused]}
      - {path: gokernels/, linters: [unused]}                                        # go:wasmexport: a host calls them

formatters:
  enable: [gofmt]
