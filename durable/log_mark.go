package durable

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/internal/data/keeper"
)

// markOf returns the mark of an entry's row, or with nil that of a trimmed entry.
func (l logReader) markOf(row []byte) keeper.LogMark {
	var born [8]byte
	binary.BigEndian.PutUint64(born[:], uint64(l.born))
	var entry uint32
	if row != nil {
		entry = max(uint32(xxhash.Sum64(row)), 1)
	}
	return keeper.NewLogMark(uint32(xxhash.Sum64(born[:])), entry)
}

// markAt returns the mark of a position that has been used. Position 0 belongs to every history, and has none.
func (l logReader) markAt(position uint64) (keeper.LogMark, error) {
	switch {
	case position == 0:
		return 0, nil
	case position <= l.trimmed:
		return l.markOf(nil), nil
	}
	rows, err := l.rows(position, 1, false)
	if err != nil {
		return 0, err
	}
	return l.markOf(rows[0].Value), nil
}

// readPage fills a page, unless the query belongs to another history.
func (l logReader) readPage(p *keeper.LogPage, q keeper.LogQuery) (err error) {
	*p = keeper.LogPage{First: l.hidden + 1, Last: l.last, After: q.After}
	var now keeper.LogMark
	if q.Mark != 0 && q.After <= p.Last {
		now, err = l.markAt(q.After)
		if err != nil {
			return err
		}
	}
	p.Replaced = !q.Mark.Matches(now)
	if p.Replaced {
		return nil
	}
	if err := l.fillPage(p, q); err != nil || !q.WithMarks {
		return err
	}
	switch start := p.Start(); {
	case start == q.After && now != 0:
		p.StartMark = now
	case start > q.After || len(p.Entries) == 0:
		p.StartMark, _ = l.markAt(start) // a damaged entry must not keep a reader from those after it
	}
	return nil
}
