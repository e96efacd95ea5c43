package protocol

import "github.com/droverhq/drover/sharding"

// KindRestore is the entry by which the restore of a backup comes to its next stage.
const KindRestore Kind = 70

// RestoreStage says how far a restore has come. Zero means that there never was one.
type RestoreStage uint8

// The stages, in their order.
const (
	RestoreFilling RestoreStage = iota + 1 // shards are sealed, and get their rows
	RestoreOpening                         // all rows are durable, and shards are unsealed under new epochs
	RestoreDone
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
	}
	return "not begun"
}

// Restore is the body of KindRestore, and what the state keeps of the latest one.
type Restore struct {
	Backup sharding.Incarnation `cbor:"0,keyasint"`
	Stage  RestoreStage         `cbor:"1,keyasint"`
	// Above comes with RestoreOpening. It is the highest epoch in the backup.
	Above sharding.Epoch `cbor:"2,keyasint,omitempty"`
}

// UnderWay says that the restore has begun, and is not done.
func (r Restore) UnderWay() bool { return r.Stage == RestoreFilling || r.Stage == RestoreOpening }
