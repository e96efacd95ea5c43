package coordinator

import (
	"strings"

	"github.com/droverhq/drover/sharding/protocol"
)

// RecordBackup puts the outcome of a scheduled backup into the log.
type RecordBackup struct{ Body protocol.BackupRecord }

func (RecordBackup) request() {}

// Backups are the latest outcomes of scheduled backups. Each is zero if there has been none.
type Backups struct {
	Success protocol.BackupRecord `cbor:"0,keyasint,omitzero"`
	Failure protocol.BackupRecord `cbor:"1,keyasint,omitzero"`
	// Failing reports whether the latest outcome is the failure.
	Failing bool `cbor:"2,keyasint,omitempty"`
	// Outdated reports whether a restore has been completed since the success.
	Outdated bool `cbor:"3,keyasint,omitempty"`
}

// Backups returns the latest outcomes of scheduled backups.
func (s *State) Backups() Backups { return s.backups }

// maxBackupText bounds each text of a record, in bytes.
const maxBackupText = 1024

func (s *State) recordBackup(q RecordBackup) (*protocol.Entry, Result) {
	if err := protocol.KindRecordBackup.Allowed(s.version); err != nil {
		return nil, refuse(CodeRefused, "%v", err)
	}
	for _, text := range []*string{&q.Body.Error, &q.Body.Warning} {
		*text = strings.ToValidUTF8((*text)[:min(len(*text), maxBackupText)], "?")
	}
	return &protocol.Entry{Kind: protocol.KindRecordBackup, RecordBackup: &q.Body}, Result{}
}

func (s *State) applyRecordBackup(r protocol.BackupRecord) Result {
	r.Ended = s.now
	if s.backups.Failing = r.Error != ""; s.backups.Failing {
		s.backups.Failure = r
	} else {
		s.backups.Success, s.backups.Outdated = r, false
	}
	return Result{}
}
