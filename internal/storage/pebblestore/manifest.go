package pebblestore

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// The database lists its files in a manifest. It takes damage there for a write that was never finished: it forgets
// all that follows, and deletes the files that it then does not know. So the guard notes the length and the checksum
// of the manifest each time that it is durable, and compares them before the database opens.

const (
	syncedFile   = "SYNCED"
	syncedLayout = "%s %d %x\n" // name, length and checksum
)

func isManifest(base string) bool { return strings.HasPrefix(base, "MANIFEST-") }

// manifest is one that is being written. The database writes it from one goroutine at a time.
type manifest struct {
	vfs.File
	g      *guard
	name   string
	length int64
	sum    uint32
}

// Write sums b first, since a file may change what it is given. After an error the database is given up.
func (m *manifest) Write(b []byte) (int, error) {
	m.length, m.sum = m.length+int64(len(b)), crc32.Update(m.sum, crc32.IEEETable, b)
	return m.File.Write(b)
}

// Sync makes the manifest durable, and then the note.
func (m *manifest) Sync() error {
	if err := m.File.Sync(); err != nil {
		return err
	}
	m.g.once(func() error { return m.g.synced.set(fmt.Sprintf(syncedLayout, m.name, m.length, m.sum)) })
	return nil
}

// checkManifest says that the manifest has lost what was durable. The list of logs has been read.
func (g *guard) checkManifest() error {
	db, err := pebble.Peek(g.synced.dir, g.FS)
	if err != nil {
		return err
	}
	if !db.Exists && len(g.logs.names) > 0 {
		return errors.New("the file marker.manifest.*, which names the current manifest")
	}
	text, err := g.synced.text()
	var was manifest
	if n, _ := fmt.Sscanf(text, syncedLayout, &was.name, &was.length, &was.sum); n < 3 ||
		was.name != g.PathBase(db.ManifestFilename) { // it was never put to use, or an older release has replaced it
		return err
	}
	f, err := g.Open(db.ManifestFilename)
	if err != nil {
		return err
	}
	defer f.Close()
	sum := crc32.NewIEEE()
	if _, err = io.Copy(sum, io.LimitReader(f, was.length)); err == nil && sum.Sum32() != was.sum {
		return fmt.Errorf("%s, which lists the store's files, is corrupt", was.name)
	}
	return err
}
