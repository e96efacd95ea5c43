package archtest

import "slices"

// core has the state machines, and the packages that they are built from.
var core = []string{
	"internal/placement/...", "internal/protocol/...", "internal/base/admission", "internal/base/reason",
	"internal/base/selector", "internal/cluster/bootstrap", "internal/cluster/raftaddr", "internal/entity/ordering",
	"internal/entity/region", "internal/proxy/idle", "internal/storage/commitgate", "internal/storage/replication",
	"internal/storage/split", "internal/strategy/rollout", "internal/testkit/faultsim", "internal/worker/holder",
}

// Rules are the import rules of the project.
var Rules = []Rule{
	{
		Name: "only internal/cluster/gossip imports serf", Reason: "membership is a hint; nothing else may come " +
			"to depend " +
			"on how it is spread",
		In: []string{"..."}, Except: []string{"internal/cluster/gossip/..."}, Tests: true,
		Deny: []string{"github.com/hashicorp/serf/...", "github.com/hashicorp/memberlist/..."},
	},
	{
		Name: "only internal/cluster/consensus imports raft", Reason: "the log is reached through one thin " +
			"shell, so that " +
			"what is replicated stays in internal/protocol",
		In: []string{"..."}, Except: []string{"internal/cluster/consensus/..."}, Tests: true,
		Deny: []string{"github.com/hashicorp/raft/...", "github.com/hashicorp/raft-wal/...",
			"github.com/hashicorp/raft-autopilot/..."},
	},
	{
		Name: "only host imports wazero", Reason: "no guest may run but metered, limited and from its image",
		In: []string{"..."}, Except: []string{"host/..."}, Tests: true,
		Deny: []string{"github.com/tetratelabs/wazero/..."},
	},
	{
		Name: "only internal/net/transport imports grpc", Reason: "its stream sits behind a small interface so that " +
			"another can take its place",
		In: []string{"..."}, Tests: true,
		Except: []string{"internal/net/transport/...", "internal/base/tracing/tracingtest"}, // a collector
		Deny:   []string{"google.golang.org/grpc/...", "google.golang.org/protobuf/..."},
	},
	{
		Name:   "only internal/base/tracing imports OpenTelemetry",
		Reason: "other packages carry an opaque trace context, and guests and clients must not link it",
		In:     []string{"..."},
		Except: []string{"internal/base/tracing/..."}, // tests elsewhere act as a user's program
		Deny:   []string{"go.opentelemetry.io/..."},
	},
	{
		Name:   "only node and its metrics link the exporter of spans",
		Reason: "it brings gRPC along, which every package that records a span would have to link",
		In:     []string{"..."}, Except: []string{"internal/base/tracing/otlp", "node", "internal/api/metrics"},
		Deny: []string{"internal/base/tracing/otlp", "go.opentelemetry.io/otel/sdk/...",
			"go.opentelemetry.io/otel/exporters/..."},
	},
	{
		Name:   "only internal/storage/pebblestore imports pebble",
		Reason: "a database that can not write ends its process, and that package sees to it that it does not",
		In:     []string{"..."},
		Except: []string{"internal/storage/pebblestore/..."}, // tests elsewhere give it file systems that fail
		Deny:   []string{"github.com/cockroachdb/pebble/..."},
	},
	{
		Name:   "only internal/storage/postgres imports pgx",
		Reason: "what a database has done is judged in one place",
		In:     []string{"..."},
		Except: []string{"internal/storage/postgres/..."},
		Tests:  true,
		Deny:   []string{"github.com/jackc/pgx/..."},
	},
	{
		Name:   "only internal/storage/backup/location imports the S3 library",
		Reason: "which servers and credentials a node contacts is decided in one place",
		In:     []string{"..."}, Except: []string{"internal/storage/backup/location/..."}, Tests: true,
		Deny: []string{"github.com/minio/..."},
	},
	{
		Name:   "trust imports edwards25519 and digest alone",
		Reason: "who may bring a strategy is read most easily without context",
		In:     []string{"internal/base/trust/..."}, Allow: []string{"filippo.io/edwards25519",
			"internal/base/digest"},
	},
	{
		Name:   "wasmbin imports the standard library alone",
		Reason: "decoding hostile bytes is read most easily without context",
		In:     []string{"host/internal/wasmbin/..."}, Allow: []string{"host/internal/wasmbin/..."},
	},
	{
		Name: "fuel imports wasmbin alone", Reason: "metering is bytes to bytes, and proven without an engine",
		In: []string{"host/internal/fuel/..."}, Allow: []string{"host/internal/wasmbin/...", "host/internal/fuel/..."},
	},
	{
		Name:   "the reference interpreter imports wasmbin alone",
		Reason: "a mistake that it shared with the metering would agree with itself",
		In:     []string{"host/internal/reference/..."}, Allow: []string{"host/internal/wasmbin/..."},
	},
	{
		Name: "only tests import the reference interpreter", Reason: "it is slow and bare: what the engines are held " +
			"against, and no way to run a guest",
		In: []string{"..."}, Except: []string{"host/internal/reference/..."},
		Deny: []string{"host/internal/reference/..."},
	},
	{
		Name: "pluginapi imports the standard library alone", Reason: "it is compiled into guests, by TinyGo too",
		In: []string{"pluginapi", "pluginapi/policy"}, Allow: []string{"pluginapi/..."},
	},
	{
		Name:   "a strategy imports pluginapi alone",
		Reason: "it is compiled to wasm and must be a function of its input",
		In: []string{"strategies/balanced/...", "strategies/hash/...", "strategies/leastshard/...",
			"strategies/rendezvous/...", "strategies/internal/..."},
		Allow: []string{"pluginapi", "strategies/..."},
		Std: []string{"time", "net/...", "os/...", "math/rand/...", "crypto/rand", "hash/maphash", "sync/...",
			"context", "log/...", "runtime/..."},
	},
	{
		Name:   "the core imports sharding, pluginapi and pure strategies alone",
		Reason: "the machines must be the same in the simulation, in tests and in a node",
		In:     core,
		Allow: slices.Concat(core, []string{"sharding", "pluginapi", "strategies/hash", "strategies/leastshard",
			"strategies/rendezvous", "github.com/fxamacker/cbor/v2", "github.com/cespare/xxhash/v2"}),
		Std: []string{"net/...", "os/...", "context", "sync/...", "log/...", "crypto/rand", "hash/maphash",
			"runtime/...", "io/fs", "syscall"},
	},
	{
		Name:   "placement imports nothing that it places",
		Reason: "workers, proxies and entities stand on it, and it decides alike for all three",
		In:     []string{"internal/placement/..."},
		Allow: []string{"internal/placement/...", "internal/protocol/...", "internal/base/...", "sharding", "pluginapi",
			"strategies/hash", "github.com/fxamacker/cbor/v2", "github.com/cespare/xxhash/v2"},
	},
	{
		Name:   "metadata imports none of the leader's code",
		Reason: "what Apply reaches must give the same result in every release, and the leader may change freely",
		In:     []string{"internal/placement/metadata"},
		Allow: []string{"sharding", "internal/protocol", "internal/protocol/decision", "internal/protocol/layout",
			"pluginapi", "internal/base/selector", "github.com/fxamacker/cbor/v2"},
	},
	{
		Name:   "ordering imports sharding and protocol alone",
		Reason: "the order of messages is understood and tested without the region",
		In:     []string{"internal/entity/ordering"}, Allow: []string{"sharding", "internal/protocol"},
	},
	{
		Name: "sharding is the vocabulary and imports none of its parts", Reason: "every part imports it",
		In: []string{"sharding"},
		Allow: []string{"internal/encoding/jsonvalue", "internal/encoding/codec", "github.com/fxamacker/cbor/v2",
			"github.com/cespare/xxhash/v2"},
	},
	{
		Name: "codec imports no other part", Reason: "sharding and durable depend on it",
		In: []string{"internal/encoding/codec"}, Allow: []string{"github.com/fxamacker/cbor/v2"},
	},
	{
		Name: "jsonvalue and jsonscan import no other part", Reason: "sharding and durable depend on them",
		In:    []string{"internal/encoding/jsonvalue", "internal/encoding/jsonscan"},
		Allow: []string{"internal/encoding/jsonscan", "github.com/cespare/xxhash/v2"},
	},
	{
		Name: "only tests import the simulation", Reason: "it is a test bench, not a part of a node",
		In: []string{"..."}, Except: []string{"internal/testkit/faultsim/..."},
		Deny: []string{"internal/testkit/faultsim/..."},
	},
	{
		Name: "only tests import the harness", Reason: "it brings testing along; what needs none of it is " +
			"host/harness/lab",
		In: []string{"..."}, Deny: []string{"host/harness"},
	},
	{
		Name:   "only tests import the test kits of state",
		Reason: "they bring testing along",
		In:     []string{"..."},
		Deny: []string{"durable/durabletest", "worker/workertest", "internal/storage/journal/journaltest",
			"internal/storage/postgres/pgtest", "internal/base/tracing/tracingtest",
			"internal/storage/backup/location/s3test", "durable/internal/rows/rowstest"},
	},
	{
		Name: "only tests import their network and seed", Reason: "a node gets its network and clock passed in",
		In: []string{"..."}, Except: []string{"internal/testkit/bubble"},
		Deny: []string{"internal/testkit/bubble", "internal/testkit/memnet", "internal/testkit/seeded"},
	},
	{
		Name:   "durable imports sharding alone",
		Reason: "entities are the same in a node and in the test kit: what has come goes in, what is to be done comes out",
		In:     []string{"durable", "durable/internal/..."},
		Allow: []string{"sharding", "internal/encoding/codec", "internal/datamodel/collection",
			"internal/encoding/delta",
			"internal/encoding/jsonvalue", "internal/encoding/jsonscan", "internal/datamodel/keeper",
			"internal/datamodel/contract",
			"durable/internal/...", "internal/base/reason", "github.com/fxamacker/cbor/v2",
			"github.com/cespare/xxhash/v2"},
	},
	{
		Name:   "the protocols of durable import only wire and rows of it",
		Reason: "each is understood and tested alone",
		In:     []string{"durable/internal/..."},
		Except: []string{"durable/internal/program", "durable/internal/serve", "durable/internal/machine"},
		Tests:  true,
		Deny: []string{"durable", "durable/durabletest", "durable/internal/evolve", "durable/internal/idempotency",
			"durable/internal/history", "durable/internal/delivery", "durable/internal/program",
			"durable/internal/serve", "durable/internal/machine"},
	},
	{
		Name:   "program and serve know no entity",
		Reason: "they also run in a service, which stores nothing",
		In:     []string{"durable/internal/program", "durable/internal/serve"},
		Tests:  true,
		Deny: []string{"durable", "durable/durabletest", "durable/internal/machine", "durable/internal/idempotency",
			"durable/internal/history"},
	},
	{
		Name:   "executor, loadmeter and shardlog import no other part of the entity runtime",
		Reason: "each is understood and tested alone",
		In:     []string{"internal/entity/executor", "internal/entity/loadmeter", "internal/storage/shardlog"},
		Tests:  true,
		Deny: []string{"internal/entity", "internal/entity/executor", "internal/entity/loadmeter",
			"internal/storage/shardlog", "internal/entity/durablehost", "internal/entity/splitter"},
	},
	{
		Name:   "durablehost and splitter import only shardlog of the entity runtime",
		Reason: "they reach mailboxes and workers through interfaces that they declare",
		In:     []string{"internal/entity/durablehost", "internal/entity/splitter"},
		Tests:  true,
		Deny: []string{"internal/entity", "internal/entity/executor", "internal/entity/loadmeter",
			"internal/entity/durablehost", "internal/entity/splitter"},
	},
	{
		Name: "only tests import pagetest", Reason: "it follows pages of the documentation, which nothing that is " +
			"shipped does",
		In: []string{"..."}, Deny: []string{"internal/testkit/pagetest"},
	},
	{
		Name:   "only the command line imports the examples",
		Reason: "they are for people to start from, and no part of a node",
		In:     []string{"..."}, Except: []string{"internal/cli/...", "plugins-examples/..."},
		Deny: []string{"plugins-examples/..."},
	},
	{
		Name: "an adapter imports neither node nor cmd", Reason: "imports point one way: cmd, internal/cli, node, " +
			"adapters, sharding",
		In:     []string{"internal/...", "host/...", "router/...", "pluginapi/...", "strategies/..."},
		Except: []string{"internal/cli/..."},
		Deny:   []string{"node/...", "internal/cli/...", "cmd/..."}, Tests: true,
	},
	{
		Name:   "router imports sharding, its frames, asks and loglimit alone",
		Reason: "it reaches the cluster through a Sender, in a node as in its tests",
		In:     []string{"router"}, Allow: []string{"sharding", "internal/protocol", "internal/base/queue",
			"internal/base/logging", "github.com/cespare/xxhash/v2"},
	},
	{
		Name:   "client imports sharding, wire, jsonscan and endpoint alone",
		Reason: "applications link it, and must not get a node's dependencies with it",
		In: []string{"client", "internal/base/cafile", "internal/api/wire", "internal/base/problem",
			"internal/api/endpoint"},
		Allow: []string{"sharding", "internal/encoding/jsonscan", "internal/base/cafile", "internal/api/wire",
			"internal/base/problem", "internal/api/endpoint"},
	},
	{
		Name:   "worker imports its state machine, its messages and what client does",
		Reason: "applications link it, and must not get a node's dependencies with it",
		In:     []string{"worker", "internal/worker/holder", "internal/protocol/workerapi"},
		Allow: []string{"sharding", "internal/worker/holder", "internal/protocol/workerapi", "internal/api/endpoint",
			"internal/api/wire", "internal/base/sys"},
	},
	{
		Name:   "spec imports no server, storage or network package",
		Reason: "the server and the command line's client both read its declarations",
		In:     []string{"internal/api/spec"},
		Allow: []string{"sharding", "internal/protocol", "internal/api/events", "internal/base/digest",
			"internal/base/problem", "internal/datamodel/contract"},
		Std: []string{"net", "net/http/...", "os/..."},
	},
	{
		Name:   "the command line's client does not import the server",
		Reason: "what they share is in internal/api/spec and internal/api/wire",
		In:     []string{"internal/api/client"},
		Allow: []string{"sharding", "internal/protocol", "internal/api/spec", "internal/api/wire",
			"internal/api/events", "internal/base/digest", "internal/base/problem", "internal/net/reach",
			"internal/datamodel/contract", "internal/service/deploy", "internal/encoding/codec"},
	},
	{
		Name: "node does not import cmd", Reason: "it is public, for people who embed a node",
		In: []string{"node/..."}, Deny: []string{"internal/cli/...", "cmd/..."}, Tests: true,
	},
	{
		Name:   "httpapi imports no adapter that runs the cluster",
		Reason: "handlers see interfaces that they declare; serf, raft and wazero must not show through",
		In:     []string{"internal/api/httpapi/..."},
		Deny:   []string{"internal/cluster/...", "internal/net/rpc/...", "internal/net/transport/...", "host/..."},
	},
	{
		Name:   "rpc and dispatch import no service",
		Reason: "services register their handlers and consumers, so adding one changes neither package",
		In:     []string{"internal/net/rpc/...", "internal/net/dispatch/..."},
		Allow: []string{"internal/net/...", "internal/base/...", "sharding", "internal/protocol",
			"internal/placement/coordinator", "github.com/fxamacker/cbor/v2"},
	},
	{
		Name:   "the cluster packages import neither the API, entities nor storage",
		Reason: "the admin API is built on membership and the coordinator, not the other way round",
		In:     []string{"internal/cluster/..."},
		Deny:   []string{"internal/api/...", "internal/entity/...", "internal/storage/...", "internal/strategy/..."},
	},
	{
		Name:   "only node wires the admin API, the metrics and the dispatcher",
		Reason: "they are built on the other components, which must not depend on them in turn",
		In:     []string{"..."},
		Except: []string{"node", "internal/api/metrics"},
		Deny:   []string{"internal/api/admin/...", "internal/api/metrics/...", "internal/net/dispatch/..."},
	},
	{
		Name:   "swap and registry import nothing that runs the cluster",
		Reason: "a change of strategy reaches the cluster through interfaces that it declares, in a node as in its tests",
		In:     []string{"internal/strategy/swap/...", "internal/strategy/registry"},
		Tests:  true,
		Deny: []string{
			"node/...", "internal/api/httpapi/...", "internal/entity/...",
			"internal/cluster/...", "internal/net/transport/...", "internal/net/rpc/...",
		},
	},
	{
		Name: "config and tomldoc import toml alone", Reason: "a configuration can be checked without anything that " +
			"it configures",
		In: []string{"internal/config/...", "internal/base/tomldoc/..."}, Allow: []string{"github.com/BurntSushi/toml",
			"internal/base/tomldoc", "internal/base/savedtext", "internal/base/trust", "internal/base/digest",
			"internal/base/selector", "internal/datamodel/index/definition", "internal/base/keyrule",
			"internal/protocol/finding"},
	},
	{
		Name: "testify stays in tests", Reason: "a node carries no test library; host/harness is one",
		In: []string{"..."}, Except: []string{"host/harness", "internal/testkit/faultsim/...", "durable/durabletest",
			"internal/storage/journal/journaltest", "internal/storage/backup/location/s3test",
			"internal/storage/postgres/pgtest", "internal/testkit/certtest",
			"internal/base/tracing/tracingtest", "internal/testkit/bubble", "worker/workertest"},
		Deny: []string{"github.com/stretchr/testify/...", "pgregory.net/rapid/..."},
		Std:  []string{"testing/..."},
	},
}
