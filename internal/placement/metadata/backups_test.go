package metadata

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func TestABackupThatBeganBeforeARestoreIsOutdated(t *testing.T) {
	w := newDropping(t, 10, "postgres")
	record := func(r protocol.BackupRecord) {
		w.apply(&protocol.Entry{V: 10, Kind: protocol.KindRecordBackup, RecordBackup: &r}, "")
	}
	record(protocol.BackupRecord{Timeline: 7})
	for stage := protocol.RestoreFilling; stage <= protocol.RestoreDone; stage++ {
		body := &protocol.Restore{Backup: sharding.Incarnation{1}, Stage: stage}
		w.apply(&protocol.Entry{V: 10, Kind: protocol.KindRestore, Restore: body}, "")
	}
	w.reload()
	record(protocol.BackupRecord{Name: "first", Number: 1})
	assert.True(t, w.s.Backups().Outdated)
	record(protocol.BackupRecord{Timeline: 9})
	record(protocol.BackupRecord{Name: "second", Number: 2})
	assert.False(t, w.s.Backups().Outdated)
	assert.Equal(t, []protocol.BackupTimeline{{ID: 7, First: 1}, {ID: 9, First: 2}}, w.s.Backups().Lineage.Timelines)
}
