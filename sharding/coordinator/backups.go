package coordinator

import (
	"slices"
	"strings"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// RecordBackup puts the outcome of a scheduled backup into the log, or numbers a backup that begins.
type RecordBackup struct{ Body protocol.BackupRecord }

func (RecordBackup) request() {}

// Backups are the latest outcomes of scheduled backups. Each is zero if there has been none.
type Backups struct {
	Success protocol.BackupRecord `cbor:"0,keyasint,omitzero"`
	Failure protocol.BackupRecord `cbor:"1,keyasint,omitzero"`
	// Failing reports whether the latest outcome is the failure.
	Failing bool `cbor:"2,keyasint,omitempty"`
	// Outdated reports whether a restore has been completed since the success began.
	Outdated bool `cbor:"3,keyasint,omitempty"`
	// Lineage is nil until a backup has been numbered.
	Lineage *protocol.BackupLineage `cbor:"4,keyasint,omitempty" since:"10"`
	// BeforeRestore is the number of the last backup that began before the latest restore was completed.
	BeforeRestore uint64 `cbor:"5,keyasint,omitempty" since:"10"`
}

// Backups returns the latest outcomes of scheduled backups.
func (s *State) Backups() Backups {
	b := s.backups
	if b.Lineage != nil {
		b.Lineage = new(*b.Lineage)
		b.Lineage.Timelines = slices.Clone(b.Lineage.Timelines)
	}
	return b
}

// BackupsOf is Backups for the schedule with some protocol.BackupRecord.Types.
func (s *State) BackupsOf(types string) Backups {
	all := s.Backups()
	var b Backups
	if stored := s.outcomesOf(types); stored != nil && stored.isOf(types) {
		b = *stored
	}
	b.Lineage, b.BeforeRestore = all.Lineage, all.BeforeRestore // all schedules share one numbering
	return b
}

// LastBackup returns the latest success of any schedule, or zero.
func (s *State) LastBackup() protocol.BackupRecord {
	last := s.backups.Success
	for _, t := range s.types {
		if t.backups.Success.Ended > last.Ended {
			last = t.backups.Success
		}
	}
	return last
}

// outcomesOf returns where the outcomes of a schedule are kept, or nil if its first type does not exist.
func (s *State) outcomesOf(types string) *Backups {
	if types == "" {
		return &s.backups
	}
	first, _, _ := strings.Cut(types, ",")
	if t := s.typeAt(sharding.TypeName(first)); t != nil {
		return &t.backups
	}
	return nil
}

func (b *Backups) isOf(types string) bool {
	return b.Success.Types == types || b.Failure.Types == types
}

// BackupNodes returns the members that match the require of every stored type in a backup, coordinators first.
// restricted reports whether any of those types has a require.
func (s *State) BackupNodes(has func(sharding.TypeName) bool) (permitted []sharding.Member, restricted bool) {
	ruled := slices.DeleteFunc(slices.Clone(s.types), func(t *typeState) bool {
		return t.persistence == "" || len(t.parsed.Require) == 0 || !has(t.name)
	})
	var others []sharding.Member
	for _, n := range s.members() {
		at := &s.slots[n]
		forbids := func(t *typeState) bool { return !t.parsed.Permits(s.labelsOf(n)) }
		switch {
		case s.newest(at.member.Node) != n || slices.ContainsFunc(ruled, forbids):
		case at.reg.info.Server.IsZero():
			others = append(others, at.member)
		default:
			permitted = append(permitted, at.member)
		}
	}
	return append(permitted, others...), len(ruled) > 0
}

// maxBackupText bounds each text of a record, in bytes.
const maxBackupText = 1024

func (s *State) recordBackup(q RecordBackup) (*protocol.Entry, Result) {
	if err := protocol.KindRecordBackup.Allowed(s.version); err != nil {
		return nil, refuse(CodeRefused, "%v", err)
	}
	if s.version < protocol.VersionOfRecovery {
		if q.Body.Timeline != 0 || q.Body.Types != "" {
			return nil, refuse(CodeRefused, "numbered backups need cluster version %d", protocol.VersionOfRecovery)
		}
		q.Body.Number, q.Body.Omitted, q.Body.Versioned = 0, 0, false
	}
	for _, text := range []*string{&q.Body.Error, &q.Body.Warning} {
		*text = strings.ToValidUTF8((*text)[:min(len(*text), maxBackupText)], "?")
	}
	return &protocol.Entry{Kind: protocol.KindRecordBackup, RecordBackup: &q.Body}, Result{}
}

func (s *State) applyRecordBackup(r protocol.BackupRecord) Result {
	b := &s.backups
	if r.Timeline != 0 {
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
