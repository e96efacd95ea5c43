package backup

import (
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"
	"sync"

	"github.com/fxamacker/cbor/v2"
	"github.com/klauspost/compress/zstd"

	"github.com/droverhq/drover/internal/base/iolock"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/split"
	"github.com/droverhq/drover/sharding"
)

// A backup begins with magic and one byte for its version. Frames follow:
//
//	length (4 bytes, the highest first)   body (CBOR)   checksum (4 bytes)
//
// The checksum is the CRC-32C of the lengths and bodies of all frames so far. So it also shows a frame that is missing
// or out of place. The first frame has the Head, and the last one says that it is the end. Each shard has one page or
// more between them. The pages of several shards may alternate.
//
// In format 2, each body is compressed with Zstandard. Length and checksum are those of the compressed bytes.
//
// Format 3 is format 2 with a type that has a key separator. An older release would ignore that, and restore the rows
// into shards in which nobody looks for them.
//
// Format 4 is format 2 or 3 with named types, whose lists an older release would leave out. Frames with the names of
// each List follow the head, in its order.
const (
	magic            = "drover backup\n"
	formatPlain      = 1 // every release reads it
	formatCompressed = 2
	formatKeyed      = 3
	formatNamed      = 4

	// A page ends before it passes one of these, unless it has a single row.
	pageBytes = 1 << 20
	pageRows  = 16 << 10

	maxFrame       = journal.MaxRecord + 4<<10
	maxStoredFrame = maxFrame + 4<<10 // compression makes random bytes a little longer
	maxEpoch       = 1 << 62          // PostgreSQL has signed numbers, and epochs have to go on growing
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// frame has exactly one of its fields.
type frame struct {
	Head *Head `cbor:"0,keyasint,omitempty"`
	Page *Page `cbor:"1,keyasint,omitempty"`
	End  bool  `cbor:"2,keyasint,omitempty"`
	// Failed stands in the place of the end, and says why the backup was given up.
	Failed string `cbor:"3,keyasint,omitempty"`
	Names  []Name `cbor:"4,keyasint,omitempty"`
}

// Head says what a backup has.
type Head struct {
	ID    sharding.Incarnation `cbor:"0,keyasint"`
	Began int64                `cbor:"1,keyasint"` // ms since 1970
	Types []Type               `cbor:"2,keyasint"`
	// Latest is the latest time in the cluster's stamps and versions. It exceeds Began if a clock has been ahead.
	Latest uint64 `cbor:"15,keyasint,omitempty"`
	// Consistent says that all shards are as of one point in time. Writes were paused for at most Paused ms for that.
	Consistent bool  `cbor:"3,keyasint,omitempty"`
	Paused     int64 `cbor:"4,keyasint,omitempty"`
	// Omitted are the types that were in no node.toml any more.
	Omitted []sharding.TypeName `cbor:"5,keyasint,omitempty"`
	// Cluster is zero in a salvaged backup, and in one of an older release.
	Cluster sharding.Incarnation `cbor:"6,keyasint,omitzero"`
	// Lineage ends with this backup. It is nil before cluster version 10.
	Lineage *protocol.BackupLineage `cbor:"7,keyasint,omitempty"`
	// Settings need no new format: an older release ignores them, and its command can still verify and save the backup.
	Settings []Setting `cbor:"8,keyasint,omitempty"`
	// Separate are the types that are left out because they have schedules of their own.
	Separate []sharding.TypeName `cbor:"9,keyasint,omitempty"`
	// Version is the cluster version. It is zero in a salvaged backup, and in one of v0.6.0 or earlier.
	Version uint8 `cbor:"14,keyasint,omitempty"`
	// Strategies are written from cluster version 14.
	Strategies []Strategy `cbor:"16,keyasint,omitempty"`
	// Salvaged is set if the backup was made from the disks of stopped nodes, by a release after v0.9.0.
	Salvaged bool `cbor:"17,keyasint,omitempty"`
	// Lists are those of the named types, which are not among Types.
	Lists []List `cbor:"18,keyasint,omitempty"`
	// Pins are those of numbered shards. An older release ignores them.
	Pins []Pins `cbor:"19,keyasint,omitempty"`
	// HasLog is set if a salvage has found a Raft log, and so has names, settings and strategies.
	HasLog bool `cbor:"20,keyasint,omitempty"`
	// Held is set if a restore was holding the cluster, which may therefore be a drill.
	Held bool `cbor:"21,keyasint,omitempty"`
	// Figures are those of numbered shards under a hard limit. An older release ignores them.
	Figures []Figures `cbor:"22,keyasint,omitempty"`
}

// minVersion returns the cluster version that a restore needs, so that no rollback meets rows that it cannot read.
func (h *Head) minVersion() uint8 {
	switch {
	case h.declaresLoad(): // also in a salvaged backup, which has no version
		return max(h.Version, protocol.VersionOfDeclaredLoads)
	case h.Version >= protocol.VersionOfRecovery:
		return h.Version
	case h.Lineage != nil:
		return protocol.VersionOfRecovery
	}
	return 0
}

// neededFormat returns the format that the contents demand, or 0 if the first two will do.
func (h *Head) neededFormat() byte {
	switch {
	case len(h.Lists) > 0:
		return formatNamed
	case h.hasKeys():
		return formatKeyed
	}
	return 0
}

func (h *Head) hasKeys() bool {
	return slices.ContainsFunc(h.Types, func(t Type) bool { return t.KeySeparator != "" })
}

// Type is a type whose entities keep their state in a store.
type Type struct {
	Name   sharding.TypeName `cbor:"0,keyasint"`
	Shards uint32            `cbor:"1,keyasint"`
	Kind   string            `cbor:"2,keyasint,omitempty"` // of its entities; empty if it is not known
	// KeySeparator and Shards say in which shard each entity is.
	KeySeparator string `cbor:"3,keyasint,omitempty"`
}

// Page has some rows of a shard. No row is in two pages.
type Page struct {
	Type  sharding.TypeName `cbor:"0,keyasint"`
	Shard sharding.ShardID  `cbor:"1,keyasint"`
	Epoch sharding.Epoch    `cbor:"2,keyasint,omitempty"` // under which the shard was read
	Rows  []Row             `cbor:"3,keyasint,omitempty"`
	Last  bool              `cbor:"4,keyasint,omitempty"` // of its shard
}

// Row is a journal.Row. An entity's id is any bytes, so it is no text in CBOR.
type Row struct {
	_      struct{} `cbor:",toarray"`
	Entity cbor.ByteString
	Key    []byte
	Value  []byte
}

func (p *Page) place() journal.Place { return journal.Place{Type: p.Type, Shard: p.Shard} }

// record gives the rows for a log.
func record(rows []Row) []journal.Row {
	out := make([]journal.Row, len(rows))
	for i, r := range rows {
		out[i] = journal.Row{Entity: string(r.Entity), Key: r.Key, Value: r.Value}
	}
	return out
}

// scan gives the rows of a shard to a function, up to its first error.
type scan func(each func(journal.Row) error) error

// paginate cuts the rows of a shard into pages.
func paginate(p journal.Place, e sharding.Epoch, give func(Page) error, rows scan) error {
	pages := pager{page: Page{Type: p.Type, Shard: p.Shard, Epoch: e}, give: give}
	err := foldDeltas(rows)(func(r journal.Row) error {
		if split.IsProjection(r) { // the restored shard builds them again
			return nil
		}
		return pages.add(Row{Entity: cbor.ByteString(r.Entity), Key: r.Key, Value: r.Value})
	})
	if err != nil {
		return err
	}
	pages.page.Last = true
	return give(pages.page)
}

// pager collects rows, and gives each full page to a function.
type pager struct {
	page Page
	size int
	give func(Page) error
}

func (p *pager) add(r Row) error {
	more := len(r.Entity) + len(r.Key) + len(r.Value)
	if len(p.page.Rows) == pageRows || p.size > 0 && p.size+more > pageBytes {
		if err := p.give(p.page); err != nil {
			return err
		}
		p.page.Rows, p.size = nil, 0
	}
	p.page.Rows = append(p.page.Rows, r)
	p.size += more
	return nil
}

// Writer writes a backup. Many goroutines may add pages at a time.
type Writer struct {
	mu     iolock.Mutex
	to     io.Writer
	sum    uint32
	format byte
}

// NewWriter begins a compressed backup.
func NewWriter(to io.Writer, h Head) (*Writer, error) { return newWriter(to, h, formatCompressed) }

func newWriter(to io.Writer, h Head, format byte) (*Writer, error) {
	format = max(format, h.neededFormat())
	if _, err := to.Write(append([]byte(magic), format)); err != nil {
		return nil, err
	}
	w := &Writer{to: to, format: format}
	if err := w.write(frame{Head: &h}); err != nil {
		return w, err
	}
	return w, w.writeLists(h.Lists)
}

// Add writes a page.
func (w *Writer) Add(p Page) error { return w.write(frame{Page: &p}) }

// End makes the backup whole.
func (w *Writer) End() error { return w.write(frame{End: true}) }

func (w *Writer) write(f frame) error {
	body, err := cbor.Marshal(f)
	if err != nil {
		return err
	}
	b := make([]byte, 4, len(body)+8)
	if w.format != formatPlain {
		b = compressor().EncodeAll(body, b)
	} else {
		b = append(b, body...)
	}
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sum = crc32.Update(w.sum, castagnoli, b)
	_, err = w.to.Write(binary.BigEndian.AppendUint32(b, w.sum))
	return err
}

// Each frame is compressed alone, so that pages are compressed in parallel and memory stays bounded.
var (
	compressor = sync.OnceValue(func() *zstd.Encoder {
		return mustBuild(zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderCRC(false),
			zstd.WithWindowSize(pageBytes), zstd.WithEncoderConcurrency(pagesAtOnce)))
	})
	decompressor = sync.OnceValue(func() *zstd.Decoder {
		return mustBuild(zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxFrame)))
	})
)

func mustBuild[T any](v T, err error) T {
	if err != nil {
		panic("backup: " + err.Error()) // the options are constant
	}
	return v
}
