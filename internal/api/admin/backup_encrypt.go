package admin

import (
	"context"
	"io"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/storage/backup"
)

var errLacksRecipients = &problem.Error{
	Kind:   problem.Conflict,
	Detail: "the cluster encrypts backups, but this node lacks backup.recipients",
	Hint:   "set the same backup.recipients on every node; drover cluster backups shows the difference",
}

// EncryptedBackup implements httpapi.Encrypter. It chooses the recipients as drover cluster backup does.
func (b *Backend) EncryptedBackup(ctx context.Context, to io.Writer, compress bool) error {
	v, err := b.backups.get(ctx, spec.BackupsRequest{})
	if err != nil {
		return err
	}
	keys := v.Recipients
	if len(keys) == 0 {
		keys = b.backups.recipients
	}
	switch {
	case len(keys) == 0 && v.RecipientsDiffer:
		return errLacksRecipients
	case len(keys) == 0:
		return b.Backup(ctx, to, compress)
	}
	recipients, err := backup.ParseRecipients(keys)
	if err != nil {
		return err
	}
	return backup.WriteEncrypted(to, recipients, func(plain io.Writer) error { return b.Backup(ctx, plain, compress) })
}
