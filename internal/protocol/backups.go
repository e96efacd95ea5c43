package protocol

import "slices"

// KindRecordBackup is the entry that records the outcome of a scheduled backup, or numbers a backup that begins.
const KindRecordBackup Kind = 71

// VersionOfBackupRecords is the cluster version from which backups can be scheduled.
const VersionOfBackupRecords = 9

// BackupRecord is the body of KindRecordBackup.
type BackupRecord struct {
	Location string `cbor:"0,keyasint"`
	Name     string `cbor:"1,keyasint"`
	Began    int64  `cbor:"2,keyasint"` // in milliseconds since the Unix epoch
	Bytes    uint64 `cbor:"3,keyasint,omitempty"`
	// Error says why there is no backup. Warning says what is else needs attention.
	Error   string `cbor:"4,keyasint,omitempty"`
	Warning string `cbor:"5,keyasint,omitempty"`
	// Ended is set when the entry is applied, from the entry's time.
	Ended int64 `cbor:"6,keyasint,omitempty"`
	// Number is that of a successful backup in the BackupLineage, or 0 if it has none.
	Number uint64 `cbor:"7,keyasint,omitempty" since:"10"`
	// Omitted counts the types whose state the backup lacks.
	Omitted uint32 `cbor:"8,keyasint,omitempty" since:"10"`
	// If Timeline is not 0, the entry is no outcome. It assigns the next number on that timeline.
	Timeline uint32 `cbor:"9,keyasint,omitempty" since:"10"`
	// Types names a schedule of only some types. They are sorted, and separated by commas.
	Types string `cbor:"10,keyasint,omitempty" since:"10"`
	// Separate lists, in the same form, the types that the backup leaves to their own schedules.
	Separate string `cbor:"11,keyasint,omitempty" since:"10"`
	// Versioned says that the bucket keeps the objects that are deleted.
	Versioned bool `cbor:"12,keyasint,omitempty" since:"10"`
	// Recipients identifies the keys of the backup, or is "none". It is empty before cluster version 11.
	Recipients string `cbor:"13,keyasint,omitempty" since:"11"`
}

// BackupLineage is the history of a cluster's backups. The log numbers all backups, manual ones included. Each process
// that leads does so on a timeline of its own, with a random ID. Two clusters that were started from the same disks
// therefore give the same numbers on different timelines, and neither lineage contains the other's later backups.
type BackupLineage struct {
	// Since is when numbering began, in milliseconds since the Unix epoch.
	Since int64 `cbor:"0,keyasint"`
	// Timelines are the latest ones, oldest first. Each ends where the next begins.
	Timelines []BackupTimeline `cbor:"1,keyasint"`
	// Last is the number of the latest backup that has begun. The first is 1.
	Last uint64 `cbor:"2,keyasint"`
}

// BackupTimeline is a run of backups that one process has numbered.
type BackupTimeline struct {
	ID    uint32 `cbor:"0,keyasint"` // never 0
	First uint64 `cbor:"1,keyasint"`
}

// maxBackupTimelines bounds a lineage, which is part of each snapshot and each backup.
const maxBackupTimelines = 1024

// Next returns the lineage with one more backup.
func (l BackupLineage) Next(timeline uint32) BackupLineage {
	l.Last++
	if l.Timeline() != timeline {
		kept := l.Timelines[max(len(l.Timelines)+1-maxBackupTimelines, 0):]
		l.Timelines = append(slices.Clip(kept), BackupTimeline{ID: timeline, First: l.Last})
	}
	return l
}

// Timeline returns the timeline of the latest backup, or 0 if there is none.
func (l BackupLineage) Timeline() uint32 { return l.TimelineOf(l.Last) }

// TimelineOf returns the timeline of a backup. It is 0 if the number has not been assigned, or is so old that its
// timeline is forgotten.
func (l BackupLineage) TimelineOf(number uint64) uint32 {
	for _, t := range slices.Backward(l.Timelines) {
		if t.First <= number && number <= l.Last {
			return t.ID
		}
	}
	return 0
}
