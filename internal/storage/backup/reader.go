package backup

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// Summary says what has been read of a backup.
type Summary struct {
	Head
	Shards uint64 // of all types
	Whole  uint64 // shards whose last page has come
	Rows   uint64
	Bytes  uint64         // of the backup itself
	Epoch  sharding.Epoch // the highest one
	// Recipients is the number of keys that a new backup was encrypted to. The caller of Encrypt sets it.
	Recipients int
	// StateVersions counts the states of each service. Each row has its version, so all backups have them.
	StateVersions map[sharding.TypeName]keeper.VersionCounts
	// Purged is the number of entities whose data Reader.Erase has left out.
	Purged int
	// PastPurges are the purges from before the backup, after Reader.CollectPurges.
	PastPurges []Purge

	due map[sharding.TypeName]int64 // see NeedsHold; the earliest time of a type's pending work, in ns since 1970
}

// Reader reads a backup, and checks it on the way. The bytes may be anything.
type Reader struct {
	Summary
	from   *bufio.Reader
	format byte
	sum    uint32
	buf    bytes.Buffer
	plain  []byte // the latest frame, decompressed
	shards map[sharding.TypeName]uint32
	ended  map[journal.Place]bool

	purges  Purges                    // see Erase; nil if there are none
	erasers map[journal.Place]*eraser // of the shards that have begun and not ended

	collectsPurges bool
}

// NewReader reads the head of a backup.
func NewReader(from io.Reader) (*Reader, error) {
	r := &Reader{from: bufio.NewReader(from), shards: map[sharding.TypeName]uint32{}, ended: map[journal.Place]bool{}}
	begin, err := r.take(uint32(len(magic) + 1))
	switch {
	case err == nil && (bytes.HasPrefix([]byte(ageMagic), begin) || isArmored(begin)):
		return nil, ErrEncrypted
	case !bytes.HasPrefix([]byte(magic), begin[:min(len(begin), len(magic))]):
		return nil, errors.New("it is not a backup made by drover cluster backup")
	case err != nil:
		return nil, err
	}
	if r.format = begin[len(magic)]; r.format < formatPlain || r.format > formatNamed {
		return nil, fmt.Errorf("the backup has format %d, and this release reads up to format %d: use the release "+
			"that made it", r.format, formatNamed)
	}
	f, err := r.frame()
	if err != nil {
		return nil, err
	}
	if f.Head == nil || f.Head.ID.IsZero() {
		return nil, r.damaged("it has no head")
	}
	r.Head = *f.Head
	if max(r.neededFormat(), min(r.format, formatCompressed)) != r.format { // no checksum covers the format
		return nil, r.damaged("its format does not fit its head")
	}
	for _, t := range r.Types {
		if t.Shards == 0 || r.shards[t.Name] != 0 {
			return nil, r.damaged("a type is there twice, or has no shards")
		}
		r.shards[t.Name] = t.Shards
		if t.Kind == journal.ServiceKind {
			if r.StateVersions == nil {
				r.StateVersions = map[sharding.TypeName]keeper.VersionCounts{}
			}
			r.StateVersions[t.Name] = keeper.VersionCounts{}
		}
		r.Shards += uint64(t.Shards)
	}
	if err := r.readLists(); err != nil {
		return nil, err
	}
	return r, nil
}

// Each gives the pages to a function, up to its first error. If Each returns nil the backup is whole.
func (r *Reader) Each(do func(Page) error) error {
	give := func(p Page) error {
		for _, row := range p.Rows {
			r.noteWork(p.Type, row)
			if r.collectsPurges {
				r.notePurge(p.Type, row)
			}
		}
		return do(p)
	}
	for {
		f, err := r.frame()
		switch {
		case err != nil:
			return err
		case f.Failed != "":
			return errors.New("the backup was aborted: " + f.Failed)
		case f.End:
			return r.end()
		case f.Page == nil:
			return r.damaged("a frame has no page")
		}
		if err := r.count(f.Page); err != nil {
			return err
		}
		if r.purges != nil {
			err = r.erase(*f.Page, give)
		} else {
			err = give(*f.Page)
		}
		if err != nil {
			return err
		}
	}
}

// count checks a page, and adds it to the summary.
func (r *Reader) count(p *Page) error {
	if uint32(p.Shard) >= r.shards[p.Type] || r.ended[p.place()] || p.Epoch > maxEpoch {
		return r.damaged("a page is out of place")
	}
	size, versions := 0, r.StateVersions[p.Type]
	for _, row := range p.Rows {
		size += len(row.Entity) + len(row.Key) + len(row.Value)
		tooLarge := len(row.Entity) > sharding.MaxEntityID || len(row.Key) > journal.MaxKey || size > journal.MaxRecord
		if tooLarge || row.Value == nil {
			return r.damaged("one of its rows is invalid")
		}
		if versions != nil && row.Entity != "" && string(row.Key) == keeper.StateKey {
			versions[keeper.VersionIn(row.Value, true)]++
		}
	}
	r.Rows += uint64(len(p.Rows))
	r.Epoch = max(r.Epoch, p.Epoch)
	if p.Last {
		r.ended[p.place()] = true
		r.Whole++
	}
	return nil
}

func (r *Reader) end() error {
	if r.Whole != r.Shards {
		return r.damaged(fmt.Sprintf("it has only %d of %d shards", r.Whole, r.Shards))
	}
	switch _, err := r.from.ReadByte(); {
	case err == nil:
		return r.damaged("it has trailing data")
	case !errors.Is(err, io.EOF):
		return err
	}
	return nil
}

func (r *Reader) frame() (f frame, err error) {
	b, err := r.take(4)
	if err != nil {
		return f, err
	}
	size := binary.BigEndian.Uint32(b)
	if size > maxStoredFrame {
		return f, r.damaged("a frame is too long")
	}
	r.sum = crc32.Update(r.sum, castagnoli, b)
	if b, err = r.take(size + 4); err != nil {
		return f, err
	}
	if r.sum = crc32.Update(r.sum, castagnoli, b[:size]); r.sum != binary.BigEndian.Uint32(b[size:]) {
		return f, r.damaged("a checksum is wrong")
	}
	if b = b[:size]; r.format != formatPlain {
		if r.plain, err = decompressor().DecodeAll(b, r.plain[:0]); err != nil {
			return f, r.damaged(err.Error())
		}
		b = r.plain
	}
	if err := cbor.Unmarshal(b, &f); err != nil {
		return f, r.damaged(err.Error())
	}
	return f, nil
}

// take gives the next bytes, which hold until the next call. It makes room only for those that really come.
func (r *Reader) take(n uint32) ([]byte, error) {
	r.buf.Reset()
	got, err := io.CopyN(&r.buf, r.from, int64(n))
	r.Bytes += uint64(got)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("the backup is cut off after %d bytes", r.Bytes)
	}
	return r.buf.Bytes(), err
}

func (r *Reader) damaged(why string) error {
	return fmt.Errorf("the backup is damaged in its first %d bytes: %s", r.Bytes, why)
}
