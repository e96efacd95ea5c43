package consensus

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"math"
)

// A file of the log is a sequence of batches, each of which was written and synced at once before the next was begun.
// A batch is some frames and a last one with the checksum of all that lies before it in the batch; the file's header
// belongs to the first batch. A frame is a head of 8 bytes, which tells its type and length, and what it holds, filled
// up to the next 8 bytes. Most hold an entry each. The last batch of a file that is full also has a frame with the
// places of all entries. (raft-wal documents the format; it exports no reader that looks at every checksum.)
const (
	fileHead   = 32
	frameHead  = 8
	frameEntry = 1
	framePlace = 2
	frameEnd   = 3
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	unwritten  [frameHead]byte // what lies where nothing has been written
)

// batch is one that is whole.
type batch struct {
	end    int64    // where the next one begins
	places []uint32 // of its entries in the file
	last   uint64   // the newest entry that it shows to have been written; 0: none
}

// batches reads the batches of one file.
type batches struct {
	file    io.ReaderAt
	base    uint64 // the index of the file's first entry
	written []span // see writtenIn
	in      *bufio.Reader
	at      int64 // where in stands
}

func newBatches(file io.ReaderAt, base uint64) *batches {
	return &batches{
		file:    file,
		base:    base,
		written: writtenIn(file),
		in:      bufio.NewReaderSize(nil, 64<<10),
		at:      -1,
	}
}

// whole reads the batch that begins at a place, and reports whether there is a whole one. An error is the disk's.
func (b *batches) whole(at int64) (found batch, ok bool, err error) {
	if b.at != at {
		b.in.Reset(io.NewSectionReader(b.file, at, math.MaxInt64-at))
		b.at = at
	}
	defer func() {
		if !ok {
			b.at = -1
		}
		if errors.Is(err, io.EOF) {
			err = nil
		}
	}()
	var sum uint32
	if at == 0 {
		if err := b.pass(fileHead, &sum); err != nil {
			return batch{}, false, err
		}
	}
	for frames := 0; ; frames++ {
		start := b.at
		head, err := b.in.Peek(frameHead)
		if err != nil {
			return batch{}, false, err
		}
		kind, value, healthy := readFrameHead(head)
		if !healthy {
			return batch{}, false, nil
		}
		if kind == frameEnd {
			if frames == 0 || value != sum {
				return batch{}, false, nil
			}
			if err := b.pass(frameHead, &sum); err != nil {
				return batch{}, false, err
			}
			found.end = b.at
			return found, true, nil
		}
		if err := b.pass(frameHead, &sum); err != nil {
			return batch{}, false, err
		}
		if kind == frameEntry {
			begin, err := b.in.Peek(min(int(value), binary.MaxVarintLen64))
			if err != nil {
				return batch{}, false, err
			}
			found.places = append(found.places, uint32(start))
			found.last, _ = binary.Uvarint(begin) // an entry begins with its index
		} else {
			found.last = b.base + uint64(value/4) - 1
		}
		if err := b.pass((int64(value)+7)&^7, &sum); err != nil {
			return batch{}, false, err
		}
	}
}

// pass reads on, and adds what it reads to the checksum.
func (b *batches) pass(n int64, sum *uint32) error {
	for n > 0 {
		part, err := b.in.Peek(int(min(n, int64(b.in.Size()))))
		if err != nil {
			return err
		}
		*sum = crc32.Update(*sum, castagnoli, part)
		if _, err := b.in.Discard(len(part)); err != nil {
			return err
		}
		n -= int64(len(part))
		b.at += int64(len(part))
	}
	return nil
}

// readFrameHead returns the type of a frame, and its length or, of the last one in a batch, the checksum.
func readFrameHead(head []byte) (kind byte, value uint32, ok bool) {
	kind, value = head[0], binary.LittleEndian.Uint32(head[4:])
	ok = kind >= frameEntry && kind <= frameEnd && head[1]|head[2]|head[3] == 0 && (kind == frameEnd || value > 0)
	return kind, value, ok
}

// beyond looks behind the last batch that can be read from the file's beginning on. newest is the newest entry after
// known that a whole batch there holds; 0: there is none. used is where the last byte ends that is not zero.
func (b *batches) beyond(from int64, known uint64) (newest uint64, used int64, err error) {
	part, zeros := make([]byte, 256<<10), make([]byte, 256<<10)
	used = from
	for skip, at := from, from; ; {
		next := b.pastHole(at)
		at = next.from
		n, err := b.file.ReadAt(part[:max(1, min(int64(len(part)), next.end-at))], at)
		written := n
		if bytes.Equal(part[:n], zeros[:n]) {
			written = 0
		}
		for i := 0; i < written; i += frameHead {
			head := part[i:min(i+frameHead, n)]
			if bytes.Equal(head, unwritten[:len(head)]) {
				continue
			}
			here := at + int64(i)
			used = here + int64(len(head))
			if here < skip || len(head) < frameHead {
				continue
			}
			if kind, _, ok := readFrameHead(head); !ok || kind == frameEnd {
				continue
			}
			found, ok, err := b.whole(here)
			if err != nil {
				return 0, 0, err
			}
			if ok {
				skip = found.end
				if found.last > known {
					newest = max(newest, found.last)
				}
			}
		}
		at += int64(n)
		if errors.Is(err, io.EOF) {
			return newest, used, nil
		}
		if err != nil {
			return 0, 0, err
		}
	}
}
