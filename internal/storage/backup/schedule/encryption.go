package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/backup/location"
)

// The node that takes a backup uses the recipients in its own file. So that one outdated file cannot end the
// encryption, a node without any looks at the previous backup: in the log, which covers all locations, and in its own
// location, which covers records without recipients and the cluster that this one replaces.

const noRecipients = "none" // in protocol.BackupRecord.Recipients

// WasEncrypted reports whether a backup is known to be encrypted.
func WasEncrypted(r protocol.BackupRecord) bool {
	return r.Recipients != "" && r.Recipients != noRecipients
}

// HasOtherRecipients reports whether a backup is known to have other recipients than this node would use.
func (s *Schedule) HasOtherRecipients(r protocol.BackupRecord) bool {
	return r.Recipients != "" && r.Recipients != cmp.Or(s.Fingerprints, noRecipients)
}

// checkEncryption refuses an unencrypted backup after an encrypted one.
func (s *Schedule) checkEncryption(ctx context.Context, st status) error {
	if len(s.Recipients) > 0 || s.AllowUnencrypted {
		return nil
	}
	encrypted := st.Encrypted
	if !encrypted && s.Present(st.Backups).Success.Recipients != noRecipients {
		var err error
		encrypted, err = s.isNewestEncrypted(ctx, st.Cluster)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("cannot check whether earlier backups are encrypted: %w", err)
		}
	}
	if encrypted {
		return fmt.Errorf("earlier backups are encrypted, but node %s has no backup.recipients: add them to its "+
			"node.toml, or set backup.allow_unencrypted, and restart it", s.calls.Self.Node)
	}
	return nil
}

// isNewestEncrypted looks at the cluster's newest scheduled backup, or else at that of any cluster.
func (s *Schedule) isNewestEncrypted(ctx context.Context, cluster string) (bool, error) {
	backups, err := s.To.List(ctx)
	backups = slices.DeleteFunc(backups, func(e location.Entry) bool { return e.Manual })
	if err != nil || len(backups) == 0 {
		return false, err
	}
	if own := location.OfCluster(backups, cluster); len(own) > 0 {
		backups = own
	}
	return s.To.IsEncrypted(ctx, backups[len(backups)-1].Name)
}
