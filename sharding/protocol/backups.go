package protocol

// KindRecordBackup is the entry that records the outcome of a scheduled backup.
const KindRecordBackup Kind = 71

// VersionOfBackupRecords is the cluster version from which backups can be scheduled.
const VersionOfBackupRecords = 9

// BackupRecord is the body of KindRecordBackup.
type BackupRecord struct {
	Location string `cbor:"0,keyasint"`
	Name     string `cbor:"1,keyasint"`
	Began    int64  `cbor:"2,keyasint"` // in milliseconds since the Unix epoch
	Bytes    uint64 `cbor:"3,keyasint,omitempty"`
	// Error says why there is no backup. Warning says what is wrong with the location, although there is one.
	Error   string `cbor:"4,keyasint,omitempty"`
	Warning string `cbor:"5,keyasint,omitempty"`
	// Ended is set when the entry is applied, from the entry's time.
	Ended int64 `cbor:"6,keyasint,omitempty"`
}
