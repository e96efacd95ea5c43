package location

import (
	"context"
	"errors"
	"fmt"
	"io"

	"filippo.io/age"

	"github.com/droverhq/drover/internal/storage/backup"
)

// Verify reads back a backup that was just written, as a restore would. key is nil unless it is encrypted. A damaged
// backup is deleted, because a restore would choose it. One that cannot be read stays, since it may be intact.
// It records the purges that an intact one knows of, which may be older than the schedule.
//
// versioned reports whether the bucket keeps the objects that are deleted.
func (l *Location) Verify(ctx context.Context, name string, key age.Identity) (versioned bool, err error) {
	f, err := l.store.open(ctx, name)
	if err != nil {
		return false, fmt.Errorf("the backup cannot be read back: %w", err)
	}
	if key != nil {
		f.Keys = []age.Identity{key}
	}
	content, unread := f.content, false
	f.content = readerAt(func(p []byte, offset int64) (int, error) {
		n, err := content.ReadAt(p, offset)
		unread = unread || err != nil && !errors.Is(err, io.EOF)
		return n, err
	})
	r, err := backup.NewReader(f.Reader())
	if err == nil {
		r.CollectPurges()
		err = r.Each(func(backup.Page) error { return ctx.Err() })
	}
	_ = f.Close() // nothing was written
	switch {
	case err == nil:
		if err := l.RecordPastPurges(ctx, &r.Summary); err != nil {
			return false, fmt.Errorf("the backup is stored, but its purges are not recorded: %w", err)
		}
		return f.versioned, nil
	case unread || ctx.Err() != nil:
		return false, fmt.Errorf("the backup cannot be read back: %w", err)
	}
	return false, errors.Join(fmt.Errorf("%s was not stored intact: %w", f.Path, err), l.Remove(ctx, name))
}

// IsEncrypted reads the beginning of a backup, and reports whether it needs a key.
func (l *Location) IsEncrypted(ctx context.Context, name string) (bool, error) {
	f, err := l.store.open(ctx, name)
	if err != nil {
		return false, err
	}
	defer f.Close()
	_, err = backup.Decrypt(io.NewSectionReader(f.content, 0, f.Size)).Read(make([]byte, 1))
	encrypted := errors.Is(err, backup.ErrEncrypted)
	if encrypted || errors.Is(err, io.EOF) {
		return encrypted, nil
	}
	return false, err
}

// VersionedWarning explains what versioning means for retention.
const VersionedWarning = "the bucket has versioning, so it keeps the backups that retention deletes, with any " +
	"purged data: expire noncurrent versions with a lifecycle rule"
