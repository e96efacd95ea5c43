package pebblestore

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"github.com/droverhq/drover/internal/storage/journal"
)

const (
	// maxOmitted is how many entities in a row are left out. Listing the next one bounds the time of a call.
	maxOmitted = 1024
	// stepsPerSeek is about how many calls of Next cost as much as a seek.
	stepsPerSeek = 4
)

// List implements that of journal.Store, for the records that have been applied.
func (s *Store) List(ctx context.Context, q journal.Listing) (out []journal.Listed, err error) {
	db, done, err := s.hold()
	if err != nil {
		return nil, err
	}
	defer done()
	at, known := db.find(journal.Place{Type: q.Type})
	if !known {
		return nil, nil
	}
	for at.shard = q.First; at.shard <= q.Last && len(out) < q.Limit && ctx.Err() == nil; at.shard++ {
		it, err := db.rowIter(prefixSpan(at.key(keyRow)))
		if err == nil {
			l := lister{it: it, at: at, q: q}
			out = l.appendTo(out)
			err = errors.Join(l.err, it.Close())
		}
		if err != nil {
			return nil, unread("a part of "+journal.Place{Type: q.Type, Shard: at.shard}.String(), err)
		}
	}
	return out, ctx.Err()
}

// lister lists one shard. Keys are grouped by the length of the id, so it merges the groups: that takes a few seeks
// for each length that occurs, a few for each entity that it returns, and a few steps for one that it omits.
type lister struct {
	it   *pebble.Iterator
	at   place
	q    journal.Listing
	next []journal.Listed // of each group, sorted
	err  error            // the first
}

func (l *lister) appendTo(out []journal.Listed) []journal.Listed {
	from := l.q.From(l.at.shard)
	for id := l.idAt(end(l.at.entity(""))); id != ""; {
		group := l.groupOf(id)
		// A longer bound is cut to the group's length. The id that equals the rest lies before the bound.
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

// groupOf returns the prefix of the keys of all ids with the same length.
func (l *lister) groupOf(id string) []byte {
	key := l.at.entity(id)
	return key[:len(key)-len(id)]
}

// push adds the first entity from a key on that is not omitted, if its id has that length and the listing's prefix.
func (l *lister) push(from []byte, length int) {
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
		if found.Probed || l.q.Omit == nil || omitted == maxOmitted || !l.q.Omit(found.Fetched) {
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
func (l *lister) advance(key []byte) bool {
	for steps := 0; l.err == nil && l.it.Valid() && bytes.Compare(l.it.Key(), key) < 0; steps++ {
		if steps == stepsPerSeek {
			return l.seek(key)
		}
		l.it.Next()
		l.fail(l.it.Error())
	}
	return l.err == nil && l.it.Valid()
}

// idAt returns the entity of the first row from a key on, or "".
func (l *lister) idAt(key []byte) string {
	if !l.seek(key) {
		return ""
	}
	id, err := idIn(l.it.Key())
	l.fail(err)
	return id
}

func (l *lister) seek(key []byte) bool {
	found := l.err == nil && l.it.SeekGE(key)
	l.fail(l.it.Error()) // the next seek would clear it
	return found
}

func (l *lister) fail(err error) {
	if l.err == nil {
		l.err = err
	}
}
