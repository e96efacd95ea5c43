package metadata

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"strings"

	"github.com/droverhq/drover/internal/protocol"
)

// The log has only whole items, and only those that change. The leader resolves a request into such an entry against
// its state, so neither the fields that a put keeps nor a revision reach the log, and no cluster version gates them.

// EditCounts compares an edit with the list just before.
type EditCounts struct {
	Created, Changed, Deleted int
	Missing                   []string // the names to delete that the list does not have
}

// itemDigest identifies all fields of a listed item.
type itemDigest [16]byte

func digestOf(it *Item) (digest itemDigest) {
	if it.listed() {
		encoded, _ := snapshotEnc.Marshal(it) // it has only strings, bytes, integers and flags
		sum := sha256.Sum256(encoded)
		copy(digest[:], sum[:])
	}
	return digest
}

// NamesRevision identifies the listed items whose names begin with a prefix. It depends on nothing else, so all
// servers agree on it, and edits under other prefixes leave it alone.
func (t *Type) NamesRevision(prefix string) string {
	var all itemDigest
	for i, it := range t.items {
		if it.listed() && strings.HasPrefix(it.Name, prefix) {
			subtle.XORBytes(all[:], all[:], t.names.digests[i][:])
		}
	}
	return hex.EncodeToString(all[:])
}

// ResolveEdit returns the entry for a request, or nil if that is refused or changes nothing. The entry is right only
// if no other edit of its names is applied first, and with a revision, no edit at all.
func (s *State) ResolveEdit(e protocol.EditNames, o protocol.EditOptions) (*protocol.EditNames, EditCounts, Result) {
	t, r := s.FindType(e.Type)
	switch {
	case t == nil:
	case !t.Named():
		r = t.refuseNames()
	case o.Revision != "" && o.Revision != t.NamesRevision(o.Prefix):
		r = refuse(CodeConflict, "the list of %s has changed since it had that revision: list it again", t.name)
	default:
		r = checkEditSize(&protocol.EditNames{Put: e.Put, Delete: e.Delete})
	}
	if r.Code != "" {
		return nil, EditCounts{}, r
	}
	e.Put = t.completePuts(e.Put, o.Keep)
	items, r := t.planEdit(&e)
	if r.Code == "" && !o.Restored {
		r = checkMetrics(t, e.Put)
	}
	if r.Code != "" {
		return nil, EditCounts{}, r
	}
	entry, counts := t.differences(items)
	entry.Measured = e.Measured
	if counts.Created+counts.Changed+counts.Deleted == 0 {
		return nil, counts, Result{}
	}
	if r := checkEditSize(entry); r.Code != "" {
		r.Detail = "with its pauses, and the fields that it keeps, " + r.Detail
		return nil, EditCounts{}, r
	}
	return entry, counts, Result{}
}

// completePuts returns the puts with the fields that they keep.
func (t *Type) completePuts(puts []protocol.NamedShard, keep map[string]protocol.NameFields) []protocol.NamedShard {
	whole := make([]protocol.NamedShard, len(puts))
	for k, put := range puts {
		whole[k] = put
		if old := t.listedItem(put.Name); old != nil {
			whole[k].Copy(keep[put.Name], old.NamedShard)
		}
	}
	return whole
}

// differences returns the smallest edit that results in the items.
func (t *Type) differences(items []*Item) (*protocol.EditNames, EditCounts) {
	e, counts := &protocol.EditNames{Type: t.name}, EditCounts{}
	for _, it := range items {
		old := t.listedItem(it.Name)
		switch {
		case it.Deleted && old == nil:
			counts.Missing = append(counts.Missing, it.Name)
			continue
		case it.Deleted:
			counts.Deleted++
			e.Delete = append(e.Delete, it.Name)
			continue
		case old == nil:
			counts.Created++
		case !it.equal(old):
			counts.Changed++
		}
		if old == nil || !it.Equal(old.NamedShard) {
			e.Put = append(e.Put, it.NamedShard)
		}
		wasPaused := old != nil && old.Paused
		if it.Paused && !wasPaused {
			e.Pause = append(e.Pause, it.Name)
		} else if wasPaused && !it.Paused {
			e.Resume = append(e.Resume, it.Name)
		}
	}
	return e, counts
}
