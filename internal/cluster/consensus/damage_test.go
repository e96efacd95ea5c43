package consensus

import (
	"bytes"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// writeLog makes a raft log of n entries in a data_dir's raft directory, as a
// process that was killed left it, and lets change work on it.
func writeLog(t *testing.T, dir string, n uint64, change func(*wal.WAL)) {
	t.Helper()
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "wal"), 0o700))
	log, err := wal.Open(filepath.Join(dir, "wal"))
	require.NoError(t, err)
	for i := uint64(1); i <= n; i++ {
		require.NoError(t, log.StoreLog(&raft.Log{
			Index:      i,
			Term:       1,
			Type:       raft.LogNoop,
			Data:       bytes.Repeat([]byte("entry"), 20),
			AppendedAt: time.Unix(1, 0),
		}))
	}
	change(log)
	require.NoError(t, log.Close())
}

func openDir(t *testing.T, dir string) (*Plane, error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	return Open(Config{
		Dir:     dir,
		Server:  sharding.NewIncarnation(),
		Address: l.Addr().String(),
		Stream:  tcp{l},
		Machine: &recorder{},
		Now:     sys.Now,
		Do:      func(coordinator.Command) {},
		Fatal:   func(err error) { t.Error(err) },
		Logger:  slog.New(slog.DiscardHandler),
	})
}

// A follower whose last entries a new leader has replaced starts again after
// kill -9. raft-wal before 0.4.1 left such a log unreadable.
func TestStartsAfterEntriesWereReplaced(t *testing.T) {
	dir := t.TempDir()
	writeLog(t, dir, 10, func(log *wal.WAL) { require.NoError(t, log.DeleteRange(8, 10)) })
	p, err := openDir(t, dir)
	require.NoError(t, err)
	assert.Equal(t, uint64(7), p.raft.LastIndex())
	require.NoError(t, p.Close())
}

// A log that cannot be read ends the start with an error that names the
// directory and the next step, and not with raft's panic.
func TestDamagedLogEndsTheStart(t *testing.T) {
	dir := t.TempDir()
	writeLog(t, dir, 10, func(log *wal.WAL) { // two files, the first one sealed
		require.NoError(t, log.DeleteRange(8, 10))
		require.NoError(t, log.StoreLog(&raft.Log{Index: 8, Term: 2, Type: raft.LogNoop}))
	})
	files, err := filepath.Glob(filepath.Join(dir, "wal", "*.wal"))
	require.NoError(t, err)
	require.Len(t, files, 2)
	require.NoError(t, os.Truncate(files[0], 100))

	_, err = openDir(t, dir)
	require.Error(t, err)
	assert.Contains(t, err.Error(), dir)
	assert.Contains(t, err.Error(), "move the directory raft")
	// Everything is let go of: the log's own lock would keep a second try waiting for ever.
	_, err = openDir(t, dir)
	require.Error(t, err)
}

// An older release took damage for a torn write, and the leader sent the entries again. What lay behind the bad place
// is still in the file, and is no loss as long as the log goes further than that.
func TestLogThatWasFilledAgainOpens(t *testing.T) {
	for more, opens := range map[uint64]bool{0: false, 2: false, 30: true} {
		dir := t.TempDir()
		writeLog(t, dir, 20, func(*wal.WAL) {})
		files, err := filepath.Glob(filepath.Join(dir, "wal", "*.wal"))
		require.NoError(t, err)
		require.Len(t, files, 1)
		f, err := os.OpenFile(files[0], os.O_WRONLY, 0)
		require.NoError(t, err)
		_, err = f.WriteAt(make([]byte, 512), 512)
		require.NoError(t, errors.Join(err, f.Close()))

		log, err := wal.Open(filepath.Join(dir, "wal"))
		require.NoError(t, err)
		last, err := log.LastIndex()
		require.NoError(t, err)
		require.Less(t, last, uint64(20))
		for i := range more {
			require.NoError(t, log.StoreLog(&raft.Log{Index: last + 1 + i, Term: 1, Type: raft.LogNoop}))
		}
		require.NoError(t, log.Close())
		p, err := openDir(t, dir)
		if !opens {
			require.ErrorContains(t, err, "the log went up to entry 20 at least")
			continue
		}
		require.NoError(t, err)
		assert.Equal(t, last+more, p.raft.LastIndex())
		require.NoError(t, p.Close())
	}
}

// The log's index is one file of its own, with the votes in it. Whatever is left
// of it, the start ends with an error that names it and the next step: no panic,
// no fault of a mapping, and no log deleted because nothing names its files.
func TestDamagedIndexEndsTheStart(t *testing.T) {
	page := int64(os.Getpagesize())
	for name, damage := range map[string]func(index string) error{
		"gone":           os.Remove,
		"empty":          func(f string) error { return os.Truncate(f, 0) },
		"one byte":       func(f string) error { return os.Truncate(f, 1) },
		"two pages":      func(f string) error { return os.Truncate(f, 2*page) },
		"half of a page": func(f string) error { return os.Truncate(f, 2*page+page/2) },
		"zeros": func(f string) error {
			w, err := os.OpenFile(f, os.O_WRONLY, 0)
			if err != nil {
				return err
			}
			_, err = w.WriteAt(make([]byte, 6*page), 2*page)
			return errors.Join(err, w.Close())
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			writeLog(t, dir, 10, func(*wal.WAL) {})
			index := filepath.Join(dir, "wal", metadb.FileName)
			require.NoError(t, damage(index))
			_, err := openDir(t, dir)
			require.Error(t, err)
			assert.Contains(t, err.Error(), metadb.FileName)
			assert.Contains(t, err.Error(), "move the directory raft")
			files, err := filepath.Glob(filepath.Join(dir, "wal", "*.wal"))
			require.NoError(t, err)
			assert.Len(t, files, 1, "the log stays for whoever can mend its index")
		})
	}
}

// An entry of a later release asks for that release. One that does not decode, under any version, is damaged, and no
// release helps.
func TestUnreadableEntrySaysWhatHelps(t *testing.T) {
	later := entryOf(1)
	later.V = protocol.Newest
	ofLater, err := protocol.EncodeEntry(later)
	require.NoError(t, err)
	at := bytes.IndexByte(ofLater, protocol.Newest)
	require.Positive(t, at)
	ofLater[at]++
	for name, c := range map[string]struct {
		data       []byte
		says, hint string
	}{
		"later":   {ofLater, "cannot be read by this release", "run the release that wrote it"},
		"damaged": {ofLater[:len(ofLater)-1], "is damaged", "move the directory raft"},
	} {
		t.Run(name, func(t *testing.T) {
			told := make(chan error, 1)
			s := &server{id: sharding.NewIncarnation(), dir: t.TempDir()}
			s.change = func(c Config) Config { c.Fatal = func(err error) { told <- err }; return c }
			start(t, s)
			require.NoError(t, s.Bootstrap(t.Context()))
			eventually(t, "it leads", s.rec.leads)
			require.NoError(t, s.raft.Apply(c.data, 0).Error())
			err := <-told
			assert.ErrorContains(t, err, c.says)
			assert.ErrorContains(t, err, c.hint)
			require.NoError(t, s.Close())
		})
	}
}
