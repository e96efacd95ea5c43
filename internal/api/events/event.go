// Package events tells what has happened in a cluster, for people and for programs that follow it.
//
// Events are read off the replicated log while it is applied. So every coordinator tells the same events under the same
// IDs, and the story of a leader's end does not end with that leader. The package starts no goroutine and reads no
// clock. It must not know HTTP, and nothing that it keeps has an effect on the cluster.
package events

import (
	"fmt"
	"strconv"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Kind says what an event is about. The names are stable.
type Kind string

// The kinds.
const (
	Gap              Kind = "gap"
	ClusterFounded   Kind = "cluster_founded"
	LeaderElected    Kind = "leader_elected"
	NodeJoined       Kind = "node_joined"
	NodeLeft         Kind = "node_left"
	NodeLost         Kind = "node_lost"
	NodeUnhealthy    Kind = "node_unhealthy"
	NodeHealthy      Kind = "node_healthy"
	DrainBegun       Kind = "drain_begun"
	DrainEnded       Kind = "drain_ended"
	TypeDrainBegun   Kind = "type_drain_begun"
	TypeDrainEnded   Kind = "type_drain_ended"
	Paused           Kind = "paused"
	Resumed          Kind = "resumed"
	ShardsHomed      Kind = "shards_homed"
	ShardsMoving     Kind = "shards_moving"
	ShardsMoved      Kind = "shards_moved"
	ShardsStaying    Kind = "shards_staying"
	ShardsFreed      Kind = "shards_freed"
	ShardsWaiting    Kind = "shards_waiting"
	ShardsFenced     Kind = "shards_fenced"
	ShardsBlocked    Kind = "shards_blocked"
	OwnerResigned    Kind = "owner_resigned"
	ReplicasDropped  Kind = "replicas_dropped"
	ShardPinned      Kind = "shard_pinned"
	ShardUnpinned    Kind = "shard_unpinned"
	WorkersJoined    Kind = "workers_joined"
	WorkersLeft      Kind = "workers_left"
	WorkersLost      Kind = "workers_lost"
	WorkersUnhealthy Kind = "workers_unhealthy"
	WorkersHealthy   Kind = "workers_healthy"
	ShardsFailed     Kind = "shards_failed"
	NamesEdited      Kind = "names_edited"
	StrategySet      Kind = "strategy_set"
	StrategyFailed   Kind = "strategy_failed"
	StrategyFinding  Kind = "strategy_finding"
	StrategyReverted Kind = "strategy_reverted"
	ShadowSet        Kind = "shadow_set"
	ShadowEnded      Kind = "shadow_ended"
	ServiceSet       Kind = "service_set"
	ServiceReverted  Kind = "service_reverted"
	ServiceShadow    Kind = "service_shadow"
	StoreGivenUp     Kind = "store_given_up"
	SettingsChanged  Kind = "settings_changed"
	BackupTaken      Kind = "backup_taken"
	BackupFailed     Kind = "backup_failed"
	VersionActivated Kind = "version_activated"
	Audited          Kind = "audit"
)

func (k Kind) String() string { return string(k) }

// warns says whether people should look at events of this kind.
func (k Kind) warns() bool {
	switch k {
	case NodeLost, NodeUnhealthy, ShardsStaying, ShardsFreed, ShardsWaiting, ShardsFenced,
		ShardsBlocked, OwnerResigned, ReplicasDropped, WorkersLost, WorkersUnhealthy, ShardsFailed,
		StrategyFailed, StrategyFinding, StrategyReverted, ServiceReverted, StoreGivenUp, BackupFailed:
		return true
	}
	return false
}

// ID names an event, and so a place in the history. The zero ID stands before all events.
type ID struct {
	Cluster uint32 // the beginning of the cluster's ID
	Index   uint64 // of the entry in the log
	Part    uint32 // counts the events of one entry
}

func (id ID) String() string { return fmt.Sprintf("%08x-%d-%d", id.Cluster, id.Index, id.Part) }

// ParseID reads what String writes. The empty text is the zero ID.
func ParseID(text string) (id ID, err error) {
	if text == "" {
		return ID{}, nil
	}
	if _, err := fmt.Sscanf(text, "%x-%d-%d", &id.Cluster, &id.Index, &id.Part); err != nil || id.String() != text {
		return ID{}, fmt.Errorf("%.60q is not the id of an event, such as 5f3a09c1-339-0", text)
	}
	return id, nil
}

// MarshalText implements encoding.TextMarshaler.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *ID) UnmarshalText(text []byte) (err error) {
	*id, err = ParseID(string(text))
	return err
}

func (id ID) before(other ID) bool {
	return id.Index < other.Index || id.Index == other.Index && id.Part < other.Part
}

// mostListed bounds each list of an event. One entry of the log may concern all shards of a node.
const mostListed = 100

// Event is one thing that has happened. Nobody changes it once it is in a History.
type Event struct {
	ID      ID        `json:"id"`
	Time    time.Time `json:"time"` // on the clock of the leader
	Kind    Kind      `json:"kind"`
	Warning bool      `json:"warning"`
	Text    string    `json:"text"` // what has happened, as a sentence
	Why     string    `json:"why,omitempty"`
	// Summary marks an event of a worker type that sums up a period. Time is then that of its first change.
	Summary bool `json:"summary,omitempty"`

	Node     sharding.NodeID   `json:"node,omitempty"`
	Type     sharding.TypeName `json:"type,omitempty"`
	Count    int               `json:"count,omitempty"` // of shards or workers, also those that are not listed
	Workers  []sharding.NodeID `json:"workers,omitempty"`
	Flows    []Flow            `json:"flows,omitempty"`
	Shards   []Step            `json:"shards,omitempty"`
	Decision *Decision         `json:"decision,omitempty"`
	Request  *AuditedRequest   `json:"request,omitempty"`
}

// Flow counts the shards of an event that go the same way. An empty name stands for no home.
type Flow struct {
	From  sharding.NodeID `json:"from"`
	To    sharding.NodeID `json:"to"`
	Count int             `json:"count"`
}

// Step is the way of one shard.
type Step struct {
	Shard  sharding.ShardID `json:"shard" unless:"name"`
	Name   string           `json:"name,omitempty"`
	From   sharding.NodeID  `json:"from"`
	To     sharding.NodeID  `json:"to"`
	Reason string           `json:"reason,omitempty"` // in the strategy's words
}

// MarshalJSON leaves out the number of a named shard.
func (s Step) MarshalJSON() ([]byte, error) {
	type fields Step
	return MarshalShard(fields(s), s.Shard, s.Name)
}

// label returns the name of the shard in quotes, or else its number.
func (s Step) label() string {
	if s.Name != "" {
		return strconv.Quote(s.Name)
	}
	return fmt.Sprint(s.Shard)
}

// Decision says who has chosen homes or moves, and on what grounds.
type Decision struct {
	Cause    protocol.Cause  `json:"cause"`
	Source   string          `json:"source,omitempty"`   // as in the explanation of a shard
	Strategy string          `json:"strategy,omitempty"` // its source; empty: no strategy has decided
	Digest   string          `json:"digest,omitempty"`
	Reason   string          `json:"reason,omitempty"`
	Verdict  string          `json:"verdict,omitempty"`
	Record   string          `json:"record,omitempty"` // digest of the input
	Leader   sharding.NodeID `json:"leader,omitempty"` // the node that has the record
	// Before is how the shards lay when the decision took effect. It is left out beyond mostListed nodes.
	Before []Share `json:"before,omitempty"`
}

// Share is how many shards of a type a node has.
type Share struct {
	Node   sharding.NodeID `json:"node"`
	Shards int             `json:"shards"`
}

// add counts a shard, and lists it while there is room.
func (e *Event) add(s Step) {
	e.Count++
	if len(e.Shards) < mostListed {
		e.Shards = append(e.Shards, s)
	}
	e.addFlow(s)
}

func (e *Event) addFlow(s Step) {
	for i := range e.Flows {
		if f := &e.Flows[i]; f.From == s.From && f.To == s.To {
			f.Count++
			return
		}
	}
	if len(e.Flows) < mostListed {
		e.Flows = append(e.Flows, Flow{From: s.From, To: s.To, Count: 1})
	}
}

// size estimates the bytes that an event takes in memory.
func (e *Event) size() int {
	const fixed, row = 512, 64
	n := fixed + len(e.Text) + len(e.Why) + row*(len(e.Flows)+len(e.Shards))
	for _, s := range e.Shards {
		n += len(s.Name) + len(s.Reason)
	}
	for _, w := range e.Workers {
		n += row + len(w)
	}
	if e.Decision != nil {
		n += row * len(e.Decision.Before)
	}
	return n
}
