// Package keeper is the contract between package durable and the two runtimes that host its entities: a node
// (internal/entity/durablehost) and the test kit (durable/durabletest). It imports no runtime.
//
// A keeper is the state machine of one entity that keeps state: a message goes in, and rows and outputs come out. Host
// is the other direction.
package keeper

import (
	"time"

	"github.com/droverhq/drover/sharding"
)

// Payload formats that only Drover sends. The HTTP API cannot produce them, because it sends sharding.FormatJSON.
const (
	FormatBatch sharding.Format = 0x80 // Sends from one entity to another
	FormatAdmin sharding.Format = 0x81 // a Request from an operator
	// FormatRead is followed by the payload of a command. The entity runs it only if it is declared to change nothing,
	// and replies sharding.ErrBadMessage otherwise. Its tells are dropped.
	FormatRead sharding.Format = 0x82
	FormatLog  sharding.Format = 0x83 // a LogQuery or a LogPage
	FormatData sharding.Format = 0x84 // a DataRequest or a DataReply
	FormatBulk sharding.Format = 0x85 // a DataRequest that is background work
)

// HasFormat reports whether a payload begins with a format.
func HasFormat(payload []byte, f sharding.Format) bool {
	return len(payload) > 0 && payload[0] == byte(f)
}

// Limits of the transport and the stores. An entity checks them before it accepts work that could never be completed.
const (
	MaxPayload = 5 << 20  // bytes of a message
	MaxRecord  = 16 << 20 // bytes of all rows that one outcome writes
)

// AutomaticSeq is the lowest sequence number of a command id that a client has made up, only to retry safely. A read
// under such an id leaves no idempotency record, and so writes nothing.
const AutomaticSeq = 0xffff << 48

// Keeper is an entity of package durable.
type Keeper interface {
	sharding.Keeper
	// Load reads the rows that the entity needs. It fails only if the host does. Rows that cannot be decoded are
	// reported by Unreadable, so that an operator can still inspect and delete the entity.
	Load(ctx sharding.Context, host Host) error
	// Unreadable returns the reason why the entity refuses all commands, or nil.
	Unreadable() error
	// AlarmDue reports whether an alarm was due at a time, and so runs before the first command after Load.
	AlarmDue(now time.Time) bool
	// Expires returns when the entity next removes expired idempotency records, states or deltas, or acknowledges
	// answers, in ns since 1970, or 0.
	Expires() int64
	// Stuck counts the alarms, Sends, effects and answers that have failed StuckAfter times in a row.
	Stuck() int
	// HasTask reports whether a deletion or a revert of its entries can take its next step now.
	HasTask() bool
	// Size estimates the entity's bytes in memory.
	Size() int
}

// StuckAfter is the number of consecutive failures after which work counts as stuck.
const StuckAfter = 3

// Crash is the panic with which the test kit simulates a crash. Entities do not recover from it.
type Crash struct{}

// ServiceState is the state of an entity whose commands a service runs. durable.New makes such a kind if it is given
// this type and no parts, and its entities need a Host.Service.
type ServiceState struct {
	Version int    `cbor:"version"`
	JSON    []byte `cbor:"json"`
}

// Batcher is an entity that can handle several requests with one call of its service.
type Batcher interface {
	Keeper
	// HandleBatch is Handle for a message, and for as many of the following requests as the service answers with it.
	// The outcome has the rows, tells and starts of all of them. replies has one element for each of the following
	// requests that was handled.
	//
	// Before it changes anything for n following requests, it calls claim(n). If that returns false, they are gone, and
	// nothing is handled.
	HandleBatch(in sharding.Incoming, following []Following, claim func(n int) bool) (
		out sharding.Outcome, replies []Reply)
}

// Following is an ask or a tell that waits in the mailbox.
type Following struct {
	Context sharding.Context
	Payload []byte
}

// Reply is the part of a sharding.Outcome that goes to the caller.
type Reply struct {
	Reply      []byte
	Err        error
	NotStarted bool // see sharding.Outcome.Unbegun
}
