package pebblestore

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/storage/journal"
)

const (
	// maxOmitted is how many entities in a row are left out. Listing the next one bounds the time of a call.
	maxOmitted = 1024
	// stepsPerSeek is about how many calls of Next cost as much as a seek.
	stepsPerSeek = 4
)

// ListOmitting is List, but uses q.Omit. It passes an omitted entity with a few steps, where List takes three seeks.
func (s *Store) ListOmitting(ctx context.Context, q journal.Listing) (out []journal.Listed, err error) {
	if q.Omit == nil {
		return s.List(ctx, q)
	}
	db, done, err := s.hold()
	if err != nil {
		return nil, err
	}
	defer done()
	at, known := db.find(journal.Place{Type: q.Type})
	for at.shard = q.First; known && at.shard <= q.Last && len(out) < q.Limit && ctx.Err() == nil; at.shard++ {
		it, err := db.rowIter(prefixSpan(at.key(keyRow)))
		if err == nil {
			l := omittingLister{lister: lister{it: it, at: at, q: q}}
			out = l.appendTo(out)
			err = errors.Join(l.err, it.Close())
		}
		if err != nil {
			return nil, unread("a part of "+journal.Place{Type: q.Type, Shard: at.shard}.String(), err)
		}
	}
	return out, ctx.Err()
}

// omittingLister merges the groups of ids as a lister does.
type omittingLister struct {
	lister
	next []journal.Listed // of each group, sorted
}

func (l *omittingLister) appendTo(out []journal.Listed) []journal.Listed {
	from := l.q.From(l.at.shard)
	for id := l.idAt(end(l.at.entity(""))); id != ""; {
		group := l.groupOf(id)
		start := append(bytes.Clone(group), from[:min(len(from), len(id))]...)
		if len(from) > len(id) {
			start = end(start)
		}
		l.push(start, len(id))
		id = l.idAt(end(group))
	}
	for len(l.next) > 0 && len(out) < l.q.Limit && l.err == nil {
		found := l.next[0]
		out, l.next = append(out, found), slices.Delete(l.next, 0, 1)
		l.push(end(l.at.entity(found.ID)), len(found.ID))
	}
	return out
}

// push adds the first entity from a key on that is not omitted, if its id has that length and the listing's prefix.
func (l *omittingLister) push(from []byte, length int) {
	var prefix, key, fetched []byte // reused, since most entities may be omitted
	for omitted, more := 0, l.seek(from); more; omitted++ {
		id, rest, err := splitRow(l.it.Key())
		l.fail(err)
		if len(id) != length || !bytes.HasPrefix(id, []byte(l.q.Prefix)) {
			return
		}
		prefix = append(prefix[:0], l.it.Key()[:len(l.it.Key())-len(rest)]...)
		found := journal.Listed{Shard: l.at.shard}
		key = append(append(key[:0], prefix...), l.q.Fetch...)
		hasFetched := l.advance(key) && bytes.Equal(l.it.Key(), key)
		if hasFetched {
			value, err := l.it.ValueAndErr()
			l.fail(err)
			fetched = append(slices.Grow(fetched[:0], 1), value...)
			found.Fetched = fetched
		}
		key = append(key[:len(prefix)], l.q.Probe...)
		found.Probed = l.advance(key) && bytes.Equal(l.it.Key(), key)
		if found.Probed || omitted == maxOmitted || !l.q.Omit(found.Fetched) {
			found.ID = string(prefix[len(prefix)-length:])
			i, _ := slices.BinarySearchFunc(l.next, found, func(a, b journal.Listed) int {
				return strings.Compare(a.ID, b.ID)
			})
			l.next = slices.Insert(l.next, i, found)
			return
		}
		more = l.advance(end(prefix))
	}
}

// advance moves to the first row from a key on, unless it is there or beyond, and reports whether there is one.
func (l *omittingLister) advance(key []byte) bool {
	for steps := 0; l.err == nil && l.it.Valid() && bytes.Compare(l.it.Key(), key) < 0; steps++ {
		if steps == stepsPerSeek {
			return l.seek(key)
		}
		l.it.Next()
		l.fail(l.it.Error())
	}
	return l.err == nil && l.it.Valid()
}
