package archtest

var core = []string{
	"sharding/coordinator/...", "sharding/region/...", "sharding/copies/...", "sharding/protocol/...",
	"sharding/placement/...", "sharding/founding/...", "sharding/whereabouts/...", "sharding/simulation/...",
}

// Rules are the import rules of the project.
var Rules = []Rule{
	{
		Name: "only internal/cluster imports serf", Reason: "membership is a hint; nothing else may come to depend " +
			"on how it is spread",
		In: []string{"..."}, Except: []string{"internal/cluster/..."}, Tests: true,
		Deny: []string{"github.com/hashicorp/serf/...", "github.com/hashicorp/memberlist/..."},
	},
	{
		Name: "only internal/controlplane imports raft", Reason: "the log is reached through one thin shell, so that " +
			"what is replicated stays in sharding/protocol",
		In: []string{"..."}, Except: []string{"internal/controlplane/..."}, Tests: true,
		Deny: []string{"github.com/hashicorp/raft/...", "github.com/hashicorp/raft-wal/...",
			"github.com/hashicorp/raft-autopilot/..."},
	},
	{
		Name: "only host imports wazero", Reason: "no guest may run but metered, limited and from its image",
		In: []string{"..."}, Except: []string{"host/..."}, Tests: true,
		Deny: []string{"github.com/tetratelabs/wazero/..."},
	},
	{
		Name: "only internal/transport imports grpc", Reason: "its stream sits behind a small interface so that " +
			"another can take its place",
		In: []string{"..."}, Except: []string{"internal/transport/..."}, Tests: true,
		Deny: []string{"google.golang.org/grpc/...", "google.golang.org/protobuf/..."},
	},
	{
		Name:   "only internal/journal/embedded imports pebble",
		Reason: "a database that can not write ends its process, and that package sees to it that it does not",
		In:     []string{"..."},
		Except: []string{"internal/journal/embedded/..."}, // tests elsewhere give it file systems that fail
		Deny:   []string{"github.com/cockroachdb/pebble/..."},
	},
	{
		Name:   "only internal/journal/postgres imports pgx",
		Reason: "what a database has done is judged in one place",
		In:     []string{"..."},
		Except: []string{"internal/journal/postgres/..."},
		Tests:  true,
		Deny:   []string{"github.com/jackc/pgx/..."},
	},
	{
		Name: "only internal/filewatch imports fsnotify", Reason: "what a kernel says of files is a hint: whoever " +
			"looks compares contents",
		In: []string{"..."}, Except: []string{"internal/filewatch/..."}, Tests: true,
		Deny: []string{"github.com/fsnotify/fsnotify/..."},
	},
	{
		Name:   "trust imports edwards25519 and digest alone",
		Reason: "who may bring a strategy is read most easily without context",
		In:     []string{"internal/trust/..."}, Allow: []string{"filippo.io/edwards25519", "internal/digest"},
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
		In: []string{"pluginapi"}, Allow: []string{"pluginapi/..."},
	},
	{
		Name:   "a strategy imports pluginapi alone",
		Reason: "it is compiled to wasm and must be a function of its input",
		In: []string{"strategies/hash/...", "strategies/leastshard/...", "strategies/rendezvous/...",
			"strategies/internal/..."}, Allow: []string{"pluginapi", "strategies/..."},
		Std: []string{"time", "net/...", "os/...", "math/rand/...", "crypto/rand", "hash/maphash", "sync/...",
			"context", "log/...", "runtime/..."},
	},
	{
		Name:   "the core imports sharding, pluginapi and pure strategies alone",
		Reason: "the machines must be the same in the simulation, in tests and in a node",
		In:     core, Allow: []string{"sharding/...", "pluginapi", "strategies/hash", "strategies/leastshard",
			"strategies/rendezvous", "github.com/fxamacker/cbor/v2", "github.com/cespare/xxhash/v2"},
		Std: []string{"net/...", "os/...", "context", "sync/...", "log/...", "crypto/rand", "hash/maphash",
			"runtime/...", "io/fs", "syscall"},
	},
	{
		Name: "sharding is the vocabulary and imports none of its parts", Reason: "every part imports it",
		In: []string{"sharding"}, Deny: []string{
			"sharding/coordinator/...", "sharding/region/...", "sharding/copies/...", "sharding/simulation/...",
			"host/...", "node/...", "router/...", "cmd/...",
		},
		Allow: []string{"sharding/jsonvalue", "internal/codec", "github.com/fxamacker/cbor/v2",
			"github.com/cespare/xxhash/v2"},
	},
	{
		Name: "codec imports no other part", Reason: "sharding and durable depend on it",
		In: []string{"internal/codec"}, Allow: []string{"github.com/fxamacker/cbor/v2"},
	},
	{
		Name: "nothing below sharding imports an adapter", Reason: "imports point one way: cmd, internal/cli, node, " +
			"adapters, sharding",
		In: []string{"sharding/..."}, Deny: []string{"internal/...", "host/...", "node/...", "cmd/..."},
		Except: []string{"sharding", "sharding/jsonvalue"},
	},
	{
		Name: "jsonvalue and jsonscan import no other part", Reason: "sharding and durable depend on them",
		In:    []string{"sharding/jsonvalue", "internal/jsonscan"},
		Allow: []string{"internal/jsonscan", "github.com/cespare/xxhash/v2"},
	},
	{
		Name: "only tests import the simulation", Reason: "it is a test bench, not a part of a node",
		In: []string{"..."}, Except: []string{"sharding/simulation/..."}, Deny: []string{"sharding/simulation/..."},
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
		Deny:   []string{"durable/durabletest", "internal/journal/journaltest", "internal/journal/postgres/pgtest"},
	},
	{
		Name:   "durable imports sharding alone",
		Reason: "entities are the same in a node and in the test kit: what has come goes in, what is to be done comes out",
		In:     []string{"durable"},
		Allow: []string{"sharding", "internal/codec",
			"sharding/jsonvalue", "internal/jsonscan", "internal/keeper",
			"github.com/fxamacker/cbor/v2", "github.com/cespare/xxhash/v2"},
	},
	{
		Name: "only tests import pagetest", Reason: "it follows pages of the documentation, which nothing that is " +
			"shipped does",
		In: []string{"..."}, Deny: []string{"internal/pagetest"},
	},
	{
		Name:   "only the command line imports the examples",
		Reason: "they are for people to start from, and no part of a node",
		In:     []string{"..."}, Except: []string{"internal/cli", "plugins-examples/..."},
		Deny: []string{"plugins-examples/..."},
	},
	{
		Name: "an adapter imports neither node nor cmd", Reason: "imports point one way: cmd, internal/cli, node, " +
			"adapters, sharding",
		In:     []string{"internal/...", "host/...", "router/...", "pluginapi/...", "strategies/..."},
		Except: []string{"internal/cli"},
		Deny:   []string{"node/...", "internal/cli/...", "cmd/..."}, Tests: true,
	},
	{
		Name:   "router imports sharding, its frames, asks and loglimit alone",
		Reason: "it reaches the cluster through a Sender, in a node as in its tests",
		In:     []string{"router"}, Allow: []string{"sharding", "sharding/protocol", "internal/asks",
			"internal/loglimit", "github.com/cespare/xxhash/v2"},
	},
	{
		Name: "node does not import cmd", Reason: "it is public, for people who embed a node",
		In: []string{"node/..."}, Deny: []string{"internal/cli/...", "cmd/..."}, Tests: true,
	},
	{
		Name:   "httpapi imports no adapter that runs the cluster",
		Reason: "handlers see interfaces that they declare; serf, raft and wazero must not show through",
		In:     []string{"internal/httpapi/..."}, Deny: []string{"internal/cluster/...", "internal/controlplane/...",
			"internal/transport/...", "host/..."},
	},
	{
		Name:   "swap imports nothing that runs the cluster",
		Reason: "a change of strategy reaches the cluster through interfaces that it declares, in a node as in its tests",
		In:     []string{"internal/swap/..."},
		Tests:  true,
		Deny: []string{
			"node/...", "internal/httpapi/...", "internal/dataplane/...",
			"internal/cluster/...", "internal/controlplane/...", "internal/transport/...",
		},
	},
	{
		Name: "config and tomldoc import toml alone", Reason: "a configuration can be checked without anything that " +
			"it configures",
		In: []string{"internal/config/...", "internal/tomldoc/..."}, Allow: []string{"github.com/BurntSushi/toml",
			"internal/tomldoc", "internal/savedtext", "internal/trust", "internal/digest"},
	},
	{
		Name: "testify stays in tests", Reason: "a node carries no test library; host/harness is one",
		In: []string{"..."}, Except: []string{"host/harness", "sharding/simulation/...", "durable/durabletest",
			"internal/journal/journaltest", "internal/journal/postgres/pgtest"},
		Deny: []string{"github.com/stretchr/testify/...", "pgregory.net/rapid/..."},
		Std:  []string{"testing/..."},
	},
}
