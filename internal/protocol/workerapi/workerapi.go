// Package workerapi has the messages between a worker and the cluster, and their limits. The worker library, the HTTP
// server and the leader share it. docs/workers/protocol.md is its specification.
//
// A worker sends one [Call] at a time, to any node, and gets a [Reply] from the leader. Both carry the whole state or
// its digest, so a lost message needs no recovery.
package workerapi

import (
	"crypto/sha256"

	"github.com/droverhq/drover/sharding"
)

// The limits of a worker type, and of one call.
const (
	MaxWorkers = 4096    // of a type
	MaxShards  = 20_000  // of a worker
	MaxCall    = 4 << 20 // bytes of JSON, whatever http.max_body says
	// MaxGrants bounds a call's lists together. A worker may still be stopping as many shards as it has been granted.
	MaxGrants  = 2 * MaxShards
	MaxMetrics = 4
	MaxName    = 253 // bytes of a name, an address or a zone
	MaxTags    = 32
	MaxTagText = 1024 // bytes of all keys and values
	MaxReason  = 1024 // bytes of Call.Unhealthy and of Call.Error
	MaxDigest  = 64   // bytes
	MaxEpoch   = 1<<53 - 1
)

// State is the state of a worker, as it says itself or as the leader tells it.
type State string

// The states in a Call. That of a worker that stays is empty.
const (
	Leaving State = "leaving" // it wants its shards handed off
	Gone    State = "gone"    // it holds nothing, and never calls again; the reply says the same
)

// The other states in a Reply.
const (
	Joining  State = "joining"  // it gets no shards yet, and calls again soon
	Up       State = "up"       // it may get shards
	Draining State = "draining" // it gets no more shards, because it leaves or an operator drains it
	Replaced State = "replaced" // another process has its name, so it ends once it has no shards
)

// Grant is a shard and its epoch. In JSON it is an array of the two.
type Grant [2]uint64

// Shard returns the number of the shard. That of a valid call fits.
func (g Grant) Shard() uint32 { return uint32(g[0]) }

// Epoch returns the epoch of the grant.
func (g Grant) Epoch() sharding.Epoch { return sharding.Epoch(g[1]) }

// Call is all that a worker has to say.
type Call struct {
	Name string `json:"name" cbor:"0,keyasint"`
	ID   string `json:"id" cbor:"1,keyasint"` // random, and new for each process
	// Seen is the revision of the last reply with a lease that the worker has applied, or 0.
	Seen  uint64 `json:"seen" cbor:"2,keyasint,omitempty"`
	State State  `json:"state,omitempty" cbor:"3,keyasint,omitempty"`

	// These describe the process. They count when it registers.
	Address  string            `json:"address,omitempty" cbor:"4,keyasint,omitempty"`
	Zone     string            `json:"zone,omitempty" cbor:"5,keyasint,omitempty"`
	Capacity uint64            `json:"capacity,omitempty" cbor:"6,keyasint,omitempty"` // 0 stands for 100
	Tags     map[string]string `json:"tags,omitempty" cbor:"7,keyasint,omitempty"`
	// Names says that it understands Reply.Names, and Prepares that it follows Reply.Prepare.
	Names    bool `json:"names,omitempty" cbor:"14,keyasint,omitempty"`
	Prepares bool `json:"prepares,omitempty" cbor:"15,keyasint,omitempty"`

	Running []Grant `json:"running,omitempty" cbor:"8,keyasint,omitempty"`
	Busy    []Grant `json:"busy,omitempty" cbor:"9,keyasint,omitempty"`    // starting or stopping
	Failed  []Grant `json:"failed,omitempty" cbor:"10,keyasint,omitempty"` // ended, and never to be started again
	Error   string  `json:"error,omitempty" cbor:"11,keyasint,omitempty"`  // of the last shard in Failed

	// These answer Reply.Prepare. A preparation that has failed is in Failed.
	Preparing []Grant `json:"preparing,omitempty" cbor:"16,keyasint,omitempty"`
	Prepared  []Grant `json:"prepared,omitempty" cbor:"17,keyasint,omitempty"`

	// Digest replaces all lists, if the worker runs exactly the shards of the reply that had it.
	Digest string `json:"digest,omitempty" cbor:"18,keyasint,omitempty"`

	// Unhealthy says why the worker cannot do its work. It is empty if it can.
	Unhealthy string `json:"unhealthy,omitempty" cbor:"12,keyasint,omitempty"`
	// Load has, by metric, a current value for each of Running.
	Load map[string][]float64 `json:"load,omitempty" cbor:"13,keyasint,omitempty"`
	// Unmeasured has, by metric, the indexes in Load of the shards that have no value yet. A worker that leaves out a
	// metric does not tell them from those whose value is 0.
	Unmeasured map[string][]uint32 `json:"unmeasured,omitempty" cbor:"19,keyasint,omitempty" since:"15"`
}

// Reply is all that a worker has to know. If LeaseMS is 0, only State and Detail count.
type Reply struct {
	State State `json:"state" cbor:"0,keyasint"`
	// Detail explains the state, or says what is wrong with the call's load. It is for the worker's log.
	Detail   string  `json:"detail,omitempty" cbor:"1,keyasint,omitempty"`
	Revision uint64  `json:"revision" cbor:"2,keyasint,omitempty"`
	Shards   uint32  `json:"shards" cbor:"3,keyasint,omitempty"`   // of the type
	LeaseMS  int64   `json:"lease_ms" cbor:"4,keyasint,omitempty"` // counts from before the call was sent
	Run      []Grant `json:"run" cbor:"5,keyasint,omitempty"`
	Stop     []Grant `json:"stop" cbor:"6,keyasint,omitempty"` // still under the lease

	// Prepare has the shards that are on their way to this worker, each with its owner's epoch. It grants nothing.
	Prepare []Grant `json:"prepare,omitempty" cbor:"7,keyasint,omitempty"`

	// Named says that the type's shards have names. Shards is then always sharding.MaxShards.
	Named bool `json:"named,omitempty" cbor:"8,keyasint,omitempty"`
	// Names describes those of Run and Prepare that the call has not listed, in up to MaxDescriptions bytes.
	Names []Description `json:"names,omitempty" cbor:"9,keyasint,omitempty"`

	// Digest stands for Run, when the other lists are empty. If it is that of the call, Run is omitted and unchanged.
	Digest string `json:"digest,omitempty" cbor:"10,keyasint,omitempty"`
}

// Incarnation identifies a worker's process in the cluster. It is a hash, so a worker cannot choose that of a node, and
// nobody who reads the cluster's state learns the ID with which to speak for a worker.
func Incarnation(t sharding.TypeName, id string) (inc sharding.Incarnation) {
	sum := sha256.Sum256([]byte(string(t) + "/" + id))
	copy(inc[:], sum[:])
	return inc
}

// Member returns the member that makes a call.
func (c *Call) Member(t sharding.TypeName) sharding.Member {
	return sharding.Member{Node: sharding.NodeID(c.Name), Incarnation: Incarnation(t, c.ID)}
}
