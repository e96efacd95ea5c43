package pebblestore

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/wal"
)

// Pebble replays its write-ahead log up to the first record that it cannot read, and usually takes that for a torn
// write. Its own test for corruption (2.1.7) skips the rest of the 32 KiB block, and undercounts the synced bytes.
//
// So every batch carries a marker that says how many bytes of the log had been synced before it. If a marker reaches
// beyond the first unreadable record, that record was durable once, and the log is corrupt. Markers are found by
// searching, since records cannot be followed past damage:
//
//	salt (8 bytes), log number (4), synced bytes (4), CRC-32 of all that (4)
//
// The salt is random for each store, so that no entity's state can pass for a marker. Markers are LogData, which every
// release skips. A store that falls idle writes one more batch, to cover the last write (see tend).
type walCheck struct {
	salt   []byte
	synced atomic.Uint64 // the log number and the synced bytes, as in a marker

	// While the database opens:
	ends     map[uint32]int // the readable bytes of each log that was replayed
	accepted string         // the file by which the operator has accepted a loss
	readOnly bool
}

const (
	saltFile   = "SALT"
	saltSize   = 8
	markerSize = saltSize + 12
	// maxTrailer is the most that follows the last record of a log: the padding of a block, and the end mark. Every
	// record is longer.
	maxTrailer = 18 + 11
	// logAdvice begins the manual steps in the error of a corrupt log.
	logAdvice = "; nothing was changed"
)

// readSalt reads the salt. Without one, the existing logs get only Pebble's check.
func (g *guard) readSalt() error {
	text, err := note{g.FS, g.logs.dir, saltFile}.text()
	if len(text) == saltSize {
		g.wal.salt = []byte(text)
	}
	return err
}

// opened prepares the markers, and withdraws an acceptance of loss that has been used.
func (g *guard) opened() {
	if g.wal.salt == nil {
		g.wal.salt = make([]byte, saltSize)
		_, _ = rand.Read(g.wal.salt) // never fails
		g.once(func() error { return note{g.FS, g.logs.dir, saltFile}.set(string(g.wal.salt)) })
	}
	if g.wal.accepted != "" {
		_ = g.Remove(g.wal.accepted) // it names a log that is never replayed again
	}
}

func (c *walCheck) marker() []byte {
	b := append(make([]byte, 0, markerSize), c.salt...)
	b = binary.BigEndian.AppendUint64(b, c.synced.Load())
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// lost returns a log of which the markers in b prove more bytes synced than could be read.
func (c *walCheck) lost(b []byte) (log uint32, found bool) {
	for c.salt != nil {
		i := bytes.Index(b, c.salt)
		if i < 0 || len(b)-i < markerSize {
			break
		}
		m := b[i:][:markerSize]
		b = b[i+1:]
		log, synced := binary.BigEndian.Uint32(m[saltSize:]), int(binary.BigEndian.Uint32(m[saltSize+4:]))
		if end, replayed := c.ends[log]; replayed && synced > end+maxTrailer &&
			binary.BigEndian.Uint32(m[markerSize-4:]) == crc32.ChecksumIEEE(m[:markerSize-4]) {
			return log, true
		}
	}
	return 0, false
}

// logFile is a log that is being written. Pebble writes and syncs it from one goroutine at a time.
type logFile struct {
	vfs.File
	check           *walCheck
	number, written uint32
}

func logNumber(base string) uint32 {
	n, _, _ := wal.ParseLogFilename(base)
	return uint32(n)
}

// Write counts the bytes.
func (f *logFile) Write(b []byte) (int, error) {
	f.written += uint32(len(b))
	return f.File.Write(b)
}

// SyncData notes what is durable. After a failure no later batch reaches the disk, so no false marker does.
func (f *logFile) SyncData() error {
	err := f.File.SyncData()
	f.check.synced.Store(uint64(f.number)<<32 | uint64(f.written))
	return err
}

// replay returns what Pebble is to replay of a log. Pebble opens the logs that it needs in order, before it changes or
// removes any of them.
func (g *guard) replay(path string) ([]byte, error) {
	b, err := readFile(g.FS, path)
	if err != nil {
		return nil, err
	}
	if g.wal.accepted != "" { // what follows a gap is dropped too
		return nil, g.keepDamaged(path)
	}
	number := logNumber(g.PathBase(path))
	end, err := readable(record.NewReader, b, number)
	g.wal.ends[number] = end
	corrupt, found := g.wal.lost(b)
	if !found {
		// Only the last log may have a torn tail.
		if errors.Is(err, io.EOF) || errors.Is(err, record.ErrUnexpectedEOF) && g.isLastLog(number) {
			if g.wal.salt == nil && len(b) > end+maxTrailer { // without markers, damage looks the same
				return b[:end], g.keepDamaged(path)
			}
			return b[:end], nil
		}
		corrupt = number
	}
	name := g.PathJoin(g.logs.dir, fmt.Sprintf("%06d.log", corrupt))
	accept := name + ".accept-data-loss"
	if _, err := g.Stat(accept); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("the write-ahead log %s is corrupt after byte %d, and acknowledged writes follow"+
			logAdvice+": if its shards have replicas on other nodes, move the directory elsewhere and start "+
			"the node; otherwise restore a backup, or, to keep only the writes before the damage, "+
			"create the empty file %s", name, g.wal.ends[corrupt], accept)
	}
	if g.wal.accepted = accept; corrupt != number {
		return nil, errors.Join(g.keepDamaged(name), g.keepDamaged(path))
	}
	return b[:end], g.keepDamaged(path)
}

func (g *guard) isLastLog(number uint32) bool {
	names, _ := g.List(g.logs.dir) // an error shuts the guard
	return !slices.ContainsFunc(names, func(n string) bool { return isLog(n) && logNumber(n) > number })
}

// keepDamaged copies a log of which writes are dropped.
func (g *guard) keepDamaged(path string) error {
	if g.wal.readOnly {
		return nil
	}
	return g.try(func() error { return vfs.Copy(g.FS, path, path+".damaged") })
}

// readable returns the length of the whole records at the start of a log, and the error that ends them. It takes
// record.NewReader as an argument because the type of that function's log number is internal to Pebble.
func readable[N ~uint64](newReader func(io.Reader, N) *record.Reader, b []byte, number uint32) (end int, err error) {
	for r := newReader(bytes.NewReader(b), N(number)); ; end = int(r.Offset()) {
		var one io.Reader
		if one, err = r.Next(); err == nil {
			_, err = io.Copy(io.Discard, one)
		}
		if err != nil {
			return end, err
		}
	}
}

func readFile(files vfs.FS, path string) ([]byte, error) {
	f, err := files.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

func isLog(name string) bool { return strings.HasSuffix(name, ".log") }
