package httpapi

import (
	"context"
	"encoding/json"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/tracing"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Node is what the server needs of a node: the functions of the declared operations, and the methods behind the routes
// that are written by hand. All of them are called from many goroutines at once, and return when their context ends.
//
// Errors: a *problem.Error says by its Kind which answer the client gets. Everything
// else is told apart by errors.Is: sharding.ErrUnavailable, ErrNoType, ErrBadMessage,
// ErrEntityID, *sharding.EntityError, and the context's errors. An error that is none
// of these is problem.Internal: it is logged, and the client learns no more than that.
type Node interface {
	// Register calls Handle for the operations of package spec. New calls it.
	Register(s *Server)
	// Types lists the types that have a region here, hosting or proxy, in order.
	Types() []sharding.TypeName
	// Map returns this node's map of a type, which has no shards until the node has registered.
	Map(t sharding.TypeName) ShardMap
	// Swap activates a strategy, or with Shadow runs it beside the active one, and returns once this node has applied
	// the change. After an error the old strategy stays active.
	Swap(ctx context.Context, r SwapRequest) (spec.SwapView, error)
	// Deployer shows and changes the code of services.
	Deployer() Deployer
	// Metrics returns this node's metrics.
	Metrics() prometheus.Gatherer

	Entities
	EntityWatcher
	EntityLister
	Routers
	Archivist
	Encrypter
	events.Source
}

// Entities sends to entities.
type Entities interface {
	// Ask sends a message and waits for its answer, for 30 s where ctx has no deadline. The reply begins with its
	// sharding.Format, like the payload.
	Ask(ctx context.Context, m Message) (reply []byte, err error)
	// Shed returns sharding.ErrOverloaded if an ask with that timeout would be refused now.
	Shed(t sharding.TypeName, entity string, timeout time.Duration) error
	// CountRefusal counts a request for a type that the server has refused because of overload. The type may not exist.
	CountRefusal(t sharding.TypeName)
	// Tell sends a message, at most once. An error says that it surely was not sent.
	Tell(m Message) error
	// Start places an entity's shard and starts the entity.
	Start(ctx context.Context, t sharding.TypeName, entity string) error
	// AskBatch sends messages to entities of type t, in order, and does not wait for the replies. deliver gets at most
	// one result for each, on any goroutine, and must not block. If a message has failed, failure returns its error and
	// may block. A caller that stops waiting for results calls abandon. After an error nothing was sent.
	AskBatch(
		t sharding.TypeName, messages []Message, timeout time.Duration,
		deliver func(index int, payload []byte, failure func() error),
	) (abandon func(), err error)
	// Routing returns the owners of a type's shards. It is called for every direct request.
	Routing(t sharding.TypeName) (Routing, error)
	// CheckScopes returns an error unless the cluster's version allows tokens with a scope.
	CheckScopes() error
	// SupportsReads reports whether the entities of a type store nothing for a message in keeper.FormatRead.
	SupportsReads(ctx context.Context, t sharding.TypeName) (bool, error)
}

// Message is a message for one entity. The payload begins with a sharding.Format.
type Message struct {
	Type    sharding.TypeName
	Entity  string // any 1 to sharding.MaxEntityID bytes
	Payload []byte
	Command protocol.Command // from Idempotency-Key; zero where the client gave none
	Trace   tracing.Context  // of a tell or a line of a batch; an ask has it in its context
}

// SwapRequest asks for a strategy: Module, or Digest (where not nil) of one that the cluster has;
// with neither, the present module stays. Config and Limits that are nil keep the present ones.
type SwapRequest struct {
	Type   sharding.TypeName
	Module []byte
	Digest *digest.Digest
	Source string          // for people: builtin:NAME or a file name; empty: the digest
	Config json.RawMessage // a JSON object
	Limits *Limits
	Shadow bool
	Force  bool // activate it despite its findings
	// Signatures are of the module, over trust.Message.
	Signatures []trust.Signature
}

// Limits are a strategy's limits; nil keeps the present one. Ranges are those of node.toml.
type Limits struct {
	Fuel         *uint64 // units of the cost model
	BudgetMillis *int64
	Memory       *uint64 // bytes
	MaxFailures  *uint32
	MovesPerPass *uint32
}
