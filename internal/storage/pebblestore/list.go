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
// for each length that occurs, and a few for each entity that it returns.
type lister struct {
	it    *pebble.Iterator
	at    place
	q     journal.Listing
	heads []string // the next id of each group, sorted
	err   error    // the first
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
	for len(l.heads) > 0 && len(out) < l.q.Limit && l.err == nil {
		found := journal.Listed{Shard: l.at.shard, ID: l.heads[0]}
		l.heads = slices.Delete(l.heads, 0, 1)
		if l.has(found.ID, l.q.Fetch) {
			value, err := l.it.ValueAndErr()
			l.fail(err)
			found.Fetched = append([]byte{}, value...)
		}
		found.Probed = l.has(found.ID, l.q.Probe)
		out = append(out, found)
		l.push(end(l.at.entity(found.ID)), len(found.ID))
	}
	return out
}

// groupOf returns the prefix of the keys of all ids with the same length.
func (l *lister) groupOf(id string) []byte {
	key := l.at.entity(id)
	return key[:len(key)-len(id)]
}

// push adds the first id from a key on to the heads, if it has that length and the listing's prefix.
func (l *lister) push(from []byte, length int) {
	if id := l.idAt(from); len(id) == length && l.q.Matches(id) {
		i, _ := slices.BinarySearchFunc(l.heads, id, strings.Compare)
		l.heads = slices.Insert(l.heads, i, id)
	}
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

func (l *lister) has(id string, key []byte) bool {
	whole := append(l.at.entity(id), key...)
	return l.seek(whole) && bytes.Equal(l.it.Key(), whole)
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
