package keeper

import (
	"errors"
	"time"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/sharding"
)

// Reader reads the rows of one entity, including those of all its earlier outcomes.
type Reader interface {
	// Rows returns up to limit rows (0: all) in key order, starting at from. It leaves out the rows whose key begins
	// with sharding.Aside, unless from does. It may wait for a commit.
	Rows(from []byte, limit int) ([]sharding.Row, error)
	// Row returns the value under a key for which OnDemand is true, or nil. It waits only for a commit of that key,
	// and may return a value whose deletion is not committed yet.
	Row(key []byte) ([]byte, error)
	// CommittedRows is Rows, but does not wait for a commit, and so may lack the entity's latest records. It returns
	// errors.ErrUnsupported if the host has no such read.
	CommittedRows(from []byte, limit int) ([]sharding.Row, error)
}

// Host is all that a runtime provides to one entity.
type Host interface {
	Reader
	// Selector reads the rows that are Selectable, including those of all earlier outcomes. It waits for no commit, so
	// other rows may lack their latest changes.
	Selector
	// Generation returns a random number that changes whenever the entity's shard starts on a node.
	Generation() uint64
	// Slow reports whether the present call of Handle has taken so long that it should run no further command.
	Slow() bool
	// Panicked reports a panic in the program's code, from which the entity has recovered.
	Panicked(value any, stack []byte)
	// CancelAttempt ends the context of an effect's attempt, if there is one.
	CancelAttempt(number uint64)

	// History returns how long the type keeps replaced states, or 0.
	History() time.Duration
	// DiskFull reports whether the store takes only records that free space.
	DiskFull() bool
	// Held reports whether the cluster holds its alarms after a restore.
	Held() bool
	// LostAt returns when the type was last restored or lost a volume, in ms since 1970, or 0.
	LostAt() uint64
	// Projector returns the indexes and feeds for the present call of Handle.
	Projector() Projector

	// Service returns the code of the entity's type, or nil if that is compiled in. Handle blocks while it is called.
	Service() contract.Service
	// MaxTurns returns how many turns the present call of Handle may put into one call of the service.
	MaxTurns() int

	// Audits reports whether the host is the test kit, which has every command of a kind with events checked. Unsaved
	// then reports a command that has changed the state without an event.
	Audits() bool
	Unsaved()
	// Outdated reports whether the entity is to act like an older release of the program, which does not know the
	// command of the Send, alarm or answer that is about to run.
	Outdated() bool
}

// Defaults is embedded by a Host that is not a node. It has no history, no service and no limit on time.
type Defaults struct{}

// CommittedRows implements Host, as do the following methods.
func (Defaults) CommittedRows([]byte, int) ([]sharding.Row, error) { return nil, errors.ErrUnsupported }

func (Defaults) Generation() uint64        { return 0 }
func (Defaults) Slow() bool                { return false }
func (Defaults) CancelAttempt(uint64)      {}
func (Defaults) History() time.Duration    { return 0 }
func (Defaults) DiskFull() bool            { return false }
func (Defaults) Held() bool                { return false }
func (Defaults) LostAt() uint64            { return 0 }
func (Defaults) Service() contract.Service { return nil }
func (Defaults) MaxTurns() int             { return 0 }
func (Defaults) Audits() bool              { return false }
func (Defaults) Unsaved()                  {}
func (Defaults) Outdated() bool            { return false }
func (Defaults) Projector() Projector      { return NoProjections{} }
