package datadir

import (
	"errors"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"github.com/droverhq/drover/sharding"
)

// dropsDir has a file for each dropped type, with the log index of the last drop whose state this node has deleted.
const dropsDir = "dropped"

// Purged returns the index that RecordPurge has stored for a type. Without a readable record it returns 0, which only
// makes the node repeat the deletion.
func (d *Dir) Purged(t sharding.TypeName) uint64 {
	b, _ := os.ReadFile(d.Path(dropsDir, string(t)))
	index, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64)
	if err != nil {
		return 0
	}
	return index
}

// RecordPurge records that this node has deleted the state of the drop at a log index.
func (d *Dir) RecordPurge(t sharding.TypeName, index uint64) error {
	if err := os.MkdirAll(d.Path(dropsDir), 0o700); err != nil {
		return err
	}
	return WriteFile(d.Path(dropsDir, string(t)), []byte(strconv.FormatUint(index, 10)+"\n"))
}

// DeleteKind deletes the record of a type's entity kind, if there is one.
func (d *Dir) DeleteKind(t sharding.TypeName) error {
	if err := os.Remove(d.KindFile(t)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return SyncDir(d.Path(kindsDir))
}
