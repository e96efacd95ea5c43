package machine

import (
	"github.com/droverhq/drover/durable/internal/history"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/internal/datamodel/keeper"
)

// Tests that define kinds import package durable, so they must be in package machine_test. This is what they see.

type Entity = entity

const (
	AlwaysChecked = alwaysChecked
	FoldAfter     = foldAfter
	MaxState      = maxState
	PurgeRows     = purgeRows
)

var DeltaKey, EtagOf = deltaKey, etagOf

func (e *entity) SavedStates() []history.State { return e.history.States() }

func (e *entity) LiveState() any { return e.state }

func (e *entity) Alarms() map[string]*program.Alarm { return e.alarms }

func (e *entity) StoredState() (unknown, corrupt bool) {
	return e.baseline().unknown, e.baseline().corrupt
}

func (e *entity) Report(op keeper.Op) keeper.Report { return operator{e}.report(op) }
