package protocol

import (
	"slices"
	"strings"

	"github.com/droverhq/drover/sharding"
)

// KindRestore is the entry by which the restore of a backup comes to its next stage.
const KindRestore Kind = 70

// KindReleaseHold is the entry that ends a Restore.Hold.
const KindReleaseHold Kind = 76

// ReleaseHold is the body of KindReleaseHold.
type ReleaseHold struct{}

// RestoreStage says how far a restore has come. Zero means that there never was one.
type RestoreStage uint8

// The stages, in their order.
const (
	RestoreFilling RestoreStage = iota + 1 // shards are sealed, and get their rows
	RestoreOpening                         // all rows are durable, and shards are unsealed under new epochs
	RestoreDone

	// RestoreAbandoned may follow RestoreFilling instead, from VersionOfPartialRestores. The state then has no restore.
	RestoreAbandoned
)

// String names the stage.
func (s RestoreStage) String() string {
	switch s {
	case RestoreFilling:
		return "filling"
	case RestoreOpening:
		return "opening"
	case RestoreDone:
		return "done"
	case RestoreAbandoned:
		return "abandoned"
	}
	return "not begun"
}

// Restore is the body of KindRestore, and what the state keeps of the latest one.
type Restore struct {
	Backup sharding.Incarnation `cbor:"0,keyasint"`
	Stage  RestoreStage         `cbor:"1,keyasint"`
	// Above comes with RestoreOpening. The restored shards get higher epochs. It is at least the highest in the backup.
	Above sharding.Epoch `cbor:"2,keyasint,omitempty"`
	// Types are the names of the restored types, sorted and joined by commas, which keeps Restore comparable. If it is
	// empty, the restore covers the whole cluster.
	Types string `cbor:"3,keyasint,omitempty" since:"7"`
	// Partial says that other types may be newer than the backup, so that Above must exceed their epochs too.
	Partial bool `cbor:"4,keyasint,omitempty" since:"7"`
	// Hold holds the workers, effects, alarms, feeds and scheduled backups of the whole cluster, until KindReleaseHold.
	Hold bool `cbor:"5,keyasint,omitempty" since:"10"`
	// After comes with RestoreOpening. It is the latest time that the backup knows plus the backup's age, in ms since
	// 1970. The restore is dated later, even if this cluster's clock is behind.
	After uint64 `cbor:"6,keyasint,omitempty" since:"11"`
}

// VersionOfStateLoss is the cluster version from which a type records when it has lost writes: see TypeDelta.LostAt.
const VersionOfStateLoss = 11

// VersionOfPartialRestores is the cluster version from which a restore can leave types untouched.
const VersionOfPartialRestores = 7

// Same reports whether both are stages of one restore.
func (r Restore) Same(o Restore) bool { return r.Backup == o.Backup && r.Types == o.Types }

// Covers reports whether the restore includes a type.
func (r Restore) Covers(t sharding.TypeName) bool {
	return r.Types == "" || slices.Contains(strings.Split(r.Types, ","), string(t))
}

// UnderWay says that the restore has begun, and is not done.
func (r Restore) UnderWay() bool { return r.Stage == RestoreFilling || r.Stage == RestoreOpening }
