package spec

// BackupType is the content type of a backup.
const BackupType = "application/octet-stream"

// CompressionHeader with the value Zstandard asks for a compressed backup.
const CompressionHeader, Zstandard = "Drover-Backup-Compression", "zstd"

// EncryptionHeader with the value EncryptedByClient asks for a backup in the clear, whatever backup.recipients says.
const EncryptionHeader, EncryptedByClient = "Drover-Backup-Encryption", "client"

// RecipientsHeader on the response with a backup says that the node supports backup.recipients, which the Backups
// operation lists. The keys themselves can be too long for a header.
const RecipientsHeader = "Drover-Backup-Recipients"

// The values of RecipientsHeader.
const (
	RecipientsRequired  = "required"  // the node has recipients
	RecipientsSupported = "supported" // it has none, but the leader may
)
