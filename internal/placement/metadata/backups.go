package metadata

import (
	"strings"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Backups are the latest outcomes of scheduled backups. Each is zero if there has been none.
type Backups struct {
	Success protocol.BackupRecord `cbor:"0,keyasint,omitzero"`
	Failure protocol.BackupRecord `cbor:"1,keyasint,omitzero"`
	// Failing reports whether the latest outcome is the failure.
	Failing bool `cbor:"2,keyasint,omitempty"`
	// Outdated reports whether a restore has been completed since the success began.
	Outdated bool `cbor:"3,keyasint,omitempty"`
	// Lineage says which process has numbered which backups. It is nil until one has been numbered.
	Lineage *protocol.BackupLineage `cbor:"4,keyasint,omitempty" since:"10"`
	// BeforeRestore is the number of the last backup that began before the latest restore was completed.
	BeforeRestore uint64 `cbor:"5,keyasint,omitempty" since:"10"`
}

// outcomesOf returns where the outcomes of a schedule are kept, or nil if its first type does not exist.
func (s *State) outcomesOf(types string) *Backups {
	if types == "" {
		return &s.backups
	}
	first, _, _ := strings.Cut(types, ",")
	if t := s.Type(sharding.TypeName(first)); t != nil {
		return &t.backups
	}
	return nil
}

func (b *Backups) isOf(types string) bool {
	return b.Success.Types == types || b.Failure.Types == types
}

func (s *State) applyRecordBackup(r protocol.BackupRecord) Result {
	b := &s.backups
	if r.Timeline != 0 { // the ID of a process that asks for the next number
		if b.Lineage == nil {
			b.Lineage = &protocol.BackupLineage{Since: max(s.now, b.Success.Began) + 1}
		}
		b.Lineage = new(b.Lineage.Next(r.Timeline))
		return Result{}
	}
	b = s.outcomesOf(r.Types)
	if b == nil {
		return refuse(CodeUnknownType, "the cluster lacks the first of the types %.200q", r.Types)
	}
	if !b.isOf(r.Types) { // the schedule has gained or lost a type
		*b = Backups{}
	}
	r.Ended, b.Failing = s.now, r.Error != ""
	if b.Failing {
		b.Failure = r
	} else {
		b.Success, b.Outdated = r, r.Number != 0 && r.Number <= s.backups.BeforeRestore
	}
	return Result{}
}

// noteRestore outdates all backups that have begun, including those that are still being written.
func (s *State) noteRestore() {
	for _, t := range s.types {
		t.backups.Outdated = t.backups.Success.Name != ""
	}
	b := &s.backups
	b.Outdated = b.Success.Name != ""
	if b.Lineage != nil {
		b.BeforeRestore = b.Lineage.Last
	}
}
