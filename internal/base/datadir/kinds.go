package datadir

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/droverhq/drover/sharding"
)

// kindsDir has a file for each type with state in data_dir, which names its entity kind. The record is not part of the
// identity, because an earlier release would drop it when it rewrites that file.
const kindsDir = "kinds"

// KindFile returns the path of a type's record.
func (d *Dir) KindFile(t sharding.TypeName) string { return KindFileIn(d.path, t) }

// KindFileIn is KindFile for a data_dir that need not be open.
func KindFileIn(dir string, t sharding.TypeName) string {
	return filepath.Join(dir, kindsDir, string(t))
}

// RecordedKind returns the entity kind on record for a type, or "".
func (d *Dir) RecordedKind(_ context.Context, t sharding.TypeName) (string, error) {
	return KindIn(d.path, t)
}

// KindIn is RecordedKind for a data_dir that need not be open.
func KindIn(dir string, t sharding.TypeName) (string, error) {
	b, err := os.ReadFile(KindFileIn(dir, t))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSuffix(string(b), "\n"), err
}

// RecordKind records the entity kind of a type.
func (d *Dir) RecordKind(_ context.Context, t sharding.TypeName, kind string) error {
	if err := os.MkdirAll(d.Path(kindsDir), 0o700); err != nil {
		return err
	}
	if err := WriteFile(d.KindFile(t), []byte(kind+"\n")); err != nil {
		return err
	}
	return SyncDir(d.path)
}

// HasRunWithout reports whether a node has been in a cluster with a data_dir, and has no record of a type there.
// A store without any records is that of a release that kept none, and may have the type.
func HasRunWithout(dir string, node sharding.NodeID, t sharding.TypeName) bool {
	_, errStore := os.Stat(filepath.Join(dir, "store"))
	_, errKinds := os.Stat(filepath.Join(dir, kindsDir))
	if errStore == nil && errKinds != nil {
		return false
	}
	id, known, err := read(dir, node)
	kind, errKind := KindIn(dir, t)
	return err == nil && known && !id.Cluster.IsZero() && errKind == nil && kind == ""
}
