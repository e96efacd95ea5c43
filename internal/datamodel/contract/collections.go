package contract

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/encoding/jsonscan"
)

// Limits of collections. The bytes of a turn are those of keys and values.
const (
	MaxCollections    = 64 // with entries, in one entity
	MaxCollectionName = 64
	MaxKey            = 512
	MaxValue          = 1 << 20
	MaxTurnReads      = 10_000
	MaxTurnWrites     = 100_000
	MaxTurnBytes      = 4 << 20 // that a turn reads; that it writes; of the values that it replaces or deletes
	MaxRoundTrips     = 256     // in which a turn asks for entries
)

// What names and keys must be, for errors.
const (
	CollectionNameRule = "a letter, followed by at most 63 letters, digits, _ or -"
	KeyRule            = "1 to 512 bytes of UTF-8"
)

// IsCollectionName reports whether a name follows CollectionNameRule.
func IsCollectionName(name string) bool {
	for i, c := range []byte(name) {
		if (c|0x20)-'a' > 'z'-'a' && (i == 0 || c-'0' > 9 && c != '_' && c != '-') {
			return false
		}
	}
	return name != "" && len(name) <= MaxCollectionName
}

// IsKey reports whether a key follows KeyRule.
func IsKey(key string) bool { return key != "" && len(key) <= MaxKey && utf8.ValidString(key) }

// Collection is what a request has of one collection.
type Collection struct {
	Count   int        `json:"count"`
	Entries []Item     `json:"entries,omitempty"` // in key order
	Absent  []string   `json:"absent,omitempty"`
	Ranges  []KeyRange `json:"ranges,omitempty"` // of which Entries has all; in order, and apart
}

// KeyRange is the keys from From up to, but not including, To. An empty bound is open.
type KeyRange struct {
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
}

// Contains reports whether a key is in the range.
func (r KeyRange) Contains(key string) bool { return r.From <= key && (r.To == "" || key < r.To) }

// Need asks for the entries with some keys, or else for the first or last Limit entries of a range.
type Need struct {
	Collection string   `json:"collection"`
	Keys       []string `json:"keys,omitempty"`
	KeyRange
	Limit   int  `json:"limit,omitempty"`
	Reverse bool `json:"reverse,omitempty"`
}

// Item is an entry of a collection. Its JSON is [KEY,VALUE].
type Item struct {
	Key   string
	Value json.RawMessage
}

func (i Item) appendTo(b []byte) []byte {
	return append(append(append(AppendString(append(b, '['), i.Key), ','), i.Value...), ']')
}

// MarshalJSON implements json.Marshaler.
func (i Item) MarshalJSON() ([]byte, error) { return i.appendTo(nil), nil }

// UnmarshalJSON implements json.Unmarshaler.
func (i *Item) UnmarshalJSON(text []byte) error {
	s := jsonscan.New(text)
	ok := s.Peek() == '[' && s.Open() && s.Peek() == '"'
	key := s.Skip()
	ok = ok && s.Next(']')
	if !ok {
		return errors.New("want [KEY,VALUE]")
	}
	*i = Item{string(jsonscan.Unquote(key)), slices.Clone(s.Skip())}
	return nil
}

// Write sets an entry, or deletes it if Value is nil. Its JSON is [COLLECTION,KEY,VALUE] or [COLLECTION,KEY].
type Write struct {
	Collection, Key string
	Value           json.RawMessage
}

// Compare orders writes by collection and key.
func (w Write) Compare(other Write) int {
	return cmp.Or(cmp.Compare(w.Collection, other.Collection), cmp.Compare(w.Key, other.Key))
}

// MarshalJSON implements json.Marshaler.
func (w Write) MarshalJSON() ([]byte, error) {
	b := AppendString(append(AppendString([]byte{'['}, w.Collection), ','), w.Key)
	if w.Value != nil {
		b = append(append(b, ','), w.Value...)
	}
	return append(b, ']'), nil
}

// UnmarshalJSON implements json.Unmarshaler.
func (w *Write) UnmarshalJSON(text []byte) error {
	r := readerOf(slices.Clone(text))
	*w = r.write()
	return r.finish()
}

func appendCollections(b []byte, all map[string]*Collection) []byte {
	b = append(b, `,"collections":{`...)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		c := all[name]
		b = strconv.AppendInt(append(AppendString(b, name), `:{"count":`...), int64(c.Count), 10)
		b = appendList(b, `,"entries":[`, c.Entries, func(b []byte, i Item) []byte { return i.appendTo(b) })
		b = appendList(b, `,"absent":[`, c.Absent, AppendString)
		b = appendList(b, `,"ranges":[`, c.Ranges, func(b []byte, r KeyRange) []byte {
			text, _ := json.Marshal(r) // it has only strings
			return append(b, text...)
		})
		b = append(b, '}', ',')
	}
	b[len(b)-1] = '}'
	return b
}

// appendList appends a member whose value is an array, unless that is empty.
func appendList[T any](b []byte, start string, list []T, appendOne func([]byte, T) []byte) []byte {
	if len(list) == 0 {
		return b
	}
	b = append(b, start...)
	for _, v := range list {
		b = append(appendOne(b, v), ',')
	}
	b[len(b)-1] = ']'
	return b
}

// size estimates the bytes that the collection adds to a request.
func (c *Collection) size() int {
	size := 128
	for _, e := range c.Entries {
		size += 8 + len(e.Key) + len(e.Value)
	}
	for _, key := range c.Absent {
		size += 4 + len(key)
	}
	for _, r := range c.Ranges {
		size += 24 + len(r.From) + len(r.To)
	}
	return size
}

func (r *reader) collectionName() string {
	name := r.exactText()
	r.require(IsCollectionName(name), "the name of a collection: "+CollectionNameRule)
	return name
}

func (r *reader) entryKey() string {
	key := r.exactText()
	r.require(IsKey(key), "a key of "+KeyRule)
	return key
}

// writes returns the writes of an outcome in the order of Write.Compare.
func (r *reader) writes() (all []Write) {
	r.array(func() { all = append(all, r.write()) })
	slices.SortFunc(all, Write.Compare)
	for i := 1; i < len(all); i++ {
		r.require(all[i-1].Compare(all[i]) != 0, "each key once")
	}
	return all
}

func (r *reader) write() (w Write) {
	elements := 0
	r.array(func() {
		switch elements {
		case 0:
			w.Collection = r.collectionName()
		case 1:
			w.Key = r.entryKey()
		default:
			w.Value = r.value()
		}
		elements++
	})
	r.require(elements == 2 || elements == 3, "[COLLECTION,KEY,VALUE] or [COLLECTION,KEY]")
	return w
}

func (r *reader) need() (n Need) {
	r.object("collection, keys, from, to, limit, reverse", func(key string) bool {
		switch key {
		case "collection":
			n.Collection = r.collectionName()
		case "keys":
			r.array(func() { n.Keys = append(n.Keys, r.entryKey()) })
		case "from":
			n.From = r.exactText()
		case "to":
			n.To = r.exactText()
		case "limit":
			n.Limit = int(r.integer(1, math.MaxInt32/2))
		case "reverse":
			n.Reverse = r.boolean()
		default:
			return false
		}
		return true
	})
	r.require(n.Collection != "" && (n.Keys == nil) != (n.Limit == 0), "a collection, and either keys or a limit")
	r.require(utf8.ValidString(n.From) && utf8.ValidString(n.To), "bounds in valid Unicode")
	return n
}
