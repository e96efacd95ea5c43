package protocol

import (
	"time"

	"github.com/droverhq/drover/sharding"
)

// VersionOfWorkers brings worker types: RegionInfo.Workers and KindUpdateWorkers.
const VersionOfWorkers = 13

// KindUpdateWorkers is the kind of UpdateWorkers.
const KindUpdateWorkers Kind = 78

// CauseFailed says that a worker has reported the shard as failed.
const CauseFailed Cause = "failed"

// DefaultPrepareTimeout is that of worker.prepare_timeout.
const DefaultPrepareTimeout = 5 * time.Minute

// WorkerSettings are those of a type whose shards are owned by workers: the user's own processes, which are no nodes.
type WorkerSettings struct {
	Lease      int64    `cbor:"0,keyasint"`           // ms
	Timeout    int64    `cbor:"1,keyasint"`           // ms for a start or a stop
	KeepFor    int64    `cbor:"2,keyasint,omitempty"` // ms for which the shards of a worker that has left wait for it
	Expect     uint32   `cbor:"3,keyasint,omitempty"` // workers, before the first allocation
	MaxShards  uint32   `cbor:"4,keyasint"`           // of one worker
	StartEvery int64    `cbor:"5,keyasint,omitempty"` // µs between two starts; 0: no limit
	Metrics    []string `cbor:"6,keyasint,omitempty"` // the names that workers may report
	// MaxNames is the most names of a named type, and 0 for any other.
	MaxNames uint32 `cbor:"7,keyasint,omitempty" since:"14"`
	// PrepareTimeout is in ms. 0 stands for DefaultPrepareTimeout.
	PrepareTimeout int64 `cbor:"8,keyasint,omitempty" since:"14"`
}

// UpdateWorkers is appended after some calls of workers have arrived, which are answered once it has committed. It
// has what those calls, and the silence of other workers, have changed. Mostly that is nothing.
type UpdateWorkers struct {
	Types []WorkerChanges `cbor:"0,keyasint,omitempty"`
}

// WorkerChanges are the changes of one worker type. Each is checked again when it is applied, alone.
type WorkerChanges struct {
	Type sharding.TypeName `cbor:"0,keyasint"`
	// Resize completes a Reshard, if no shard has an owner.
	Resize bool `cbor:"1,keyasint,omitempty"`

	Joined  []JoinedWorker    `cbor:"2,keyasint,omitempty"`
	Ending  []sharding.Member `cbor:"3,keyasint,omitempty"` // they drain, because they leave or have been replaced
	Health  []SetHealth       `cbor:"4,keyasint,omitempty"`
	Gone    []sharding.Member `cbor:"5,keyasint,omitempty"` // they have said that they hold nothing
	Expired []sharding.Member `cbor:"6,keyasint,omitempty"` // they hold no lease

	Stopped  []ShardEpoch `cbor:"7,keyasint,omitempty"`  // moving or fenced, and their owners have stopped them
	Failed   []ShardEpoch `cbor:"8,keyasint,omitempty"`  // their owners have given them up
	TimedOut []ShardEpoch `cbor:"9,keyasint,omitempty"`  // are to be fenced
	Lapsed   []ShardEpoch `cbor:"10,keyasint,omitempty"` // fenced, and no lease covers them

	Quarantined []ShardEpoch `cbor:"11,keyasint,omitempty" since:"14"` // they have killed some of the Expired

	Started []ShardEpoch `cbor:"12,keyasint,omitempty" since:"14"` // their owners have reported them as running
	// Each of these ends the preparation of a Move's Target. The handoff begins, or the move is given up for a Reason.
	Prepared []Move `cbor:"13,keyasint,omitempty" since:"14"`
	Aborted  []Move `cbor:"14,keyasint,omitempty" since:"14"`

	// Replaced counts those of the Expired for which a worker with another name has already joined.
	Replaced uint32 `cbor:"15,keyasint,omitempty" since:"14"`
}

// JoinedWorker is the registration of a worker. Info.HTTP is its address, for whatever protocol it serves.
type JoinedWorker struct {
	Member sharding.Member `cbor:"0,keyasint"`
	Info   NodeInfo        `cbor:"1,keyasint"`
}

// WorkerDelta is the change of a type's workers in the shard map.
type WorkerDelta struct {
	All     bool                   `cbor:"0,keyasint,omitempty"` // the workers that Changed lacks are gone
	Changed []WorkerRecord         `cbor:"1,keyasint,omitempty"`
	Gone    []sharding.Incarnation `cbor:"2,keyasint,omitempty"`
	Named   bool                   `cbor:"3,keyasint,omitempty"` // the type's shards have names
}

// WorkerRecord is a worker as the shard map shows it.
type WorkerRecord struct {
	Member   sharding.Member `cbor:"0,keyasint"`
	Address  string          `cbor:"1,keyasint,omitempty"`
	Draining bool            `cbor:"2,keyasint,omitempty"`
}
