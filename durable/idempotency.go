package durable

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/internal/base/jsonscan"
	"github.com/droverhq/drover/internal/data/codec"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// A request with a key leaves an idempotency record, in the same journal record as its changes. Records stay on disk
// and are read on demand; a filter in memory saves the read for most new keys.
//
// Expired records are removed by a scan, one page per timer, for which the entity is loaded if necessary. Scans are at
// least half of RetryFor apart, so each record is scanned only a few times.

// record is the final reply to a request.
type record struct {
	Sum     uint64        `cbor:"0,keyasint"` // of the payload: one key names one message
	Until   int64         `cbor:"1,keyasint"` // ns since 1970
	Reply   []byte        `cbor:"2,keyasint,omitempty"`
	Refused *refusalError `cbor:"3,keyasint,omitempty"`
	Text    string        `cbor:"4,keyasint,omitempty"` // of an error that was returned with Keep
	// Canonical is the fingerprint of the payload, if that differs from Sum.
	Canonical uint64 `cbor:"5,keyasint,omitempty"`
	// LogAfter is the latest position of the log before the command ran. It is written from cluster version 8 on.
	LogAfter uint64 `cbor:"6,keyasint,omitempty"`
	// Link is the key of the row that has the reply instead; see reply_delta.go.
	Link []byte `cbor:"7,keyasint,omitempty"`
}

// records are the idempotency records of one entity. Their times are meta.Expire and meta.Keyed.
type records struct {
	index *recordIndex // nil: there are no records
}

// recordIndex is what is known in memory about the records.
type recordIndex struct {
	filter filter
	scan   *scan        // nil: none is under way
	chains []replyChain // the one that was used last is the last
}

// exist reports whether there may be any records.
func (rs *records) exist() bool { return rs.index != nil }

// own notes that there are records, and returns their index.
func (rs *records) own() *recordIndex {
	if rs.index == nil {
		rs.index = &recordIndex{}
	}
	return rs.index
}

// load notes the key of a stored record.
func (rs *records) load(key []byte) { rs.own().filter.add(key) }

// skipLoad notes that there are records whose keys were not loaded, so that every lookup reads the store.
func (rs *records) skipLoad() { rs.own().filter.disable() }

// row writes what rowOf would. The usual record needs no reflection.
func (r *record) row(key []byte) sharding.Row {
	if r.Refused != nil || r.Text != "" || r.Until < 0 {
		return rowOf(key, new(*r))
	}
	b := append(make([]byte, 0, 48+len(r.Reply)), majorMap<<5)
	field := func(name, major byte, n uint64) {
		b[0]++ // the head counts the entries
		b = codec.AppendHead(append(b, name), major, n)
	}
	field(0, codec.MajorUint, r.Sum)
	field(1, codec.MajorUint, uint64(r.Until))
	if len(r.Reply) > 0 {
		field(2, codec.MajorBytes, uint64(len(r.Reply)))
		b = append(b, r.Reply...)
	}
	b = appendField(b, 5, r.Canonical)
	b = appendField(b, 6, r.LogAfter)
	if len(r.Link) > 0 {
		field(7, codec.MajorBytes, uint64(len(r.Link)))
		b = append(b, r.Link...)
	}
	return sharding.Row{Key: key, Value: b}
}

func recordKey(client sharding.Incarnation, seq uint64) []byte {
	key := append(make([]byte, 0, 1+len(client)+8), rowRecord)
	return binary.BigEndian.AppendUint64(append(key, client[:]...), seq)
}

// recordOf returns the record of a request's result, unless that is not final and a retry must run it again.
func recordOf(payload, reply []byte, err error, committed bool) (rec record, final bool) {
	rec = record{Reply: reply, Refused: refusalOf(err)}
	switch {
	case rec.Refused != nil:
	case !committed:
		return rec, false
	case err != nil:
		rec.Text = errorText(err)
	}
	rec.Sum = xxhash.Sum64(payload)
	if canonical := fingerprint(payload); canonical != rec.Sum {
		rec.Canonical = canonical
	}
	return rec, true
}

// add stores a record that expires after retryFor. out must hold the changes of the same request. With chain set, the
// reply goes into a reply chain.
func (rs *records) add(key []byte, rec *record, retryFor time.Duration, chain bool, m *meta, out *output) {
	rec.Until = after(m.Now, retryFor)
	chains := rs.openChains()
	if chain {
		chains = rec.link(key, chains, retryFor, out)
	}
	out.write(rec.row(key))
	m.Keyed = m.Now
	if rs.index == nil {
		m.Expire = scanTime(rec.Until)
	} else if s := rs.index.scan; s != nil {
		s.earliest = min(s.earliest, rec.Until)
	}
	rs.load(key)
	rs.index.chains = chains
}

// replay sets the reply in out if a request is a retry, or if its record cannot be read, and reports whether it has.
// Otherwise the caller runs the request. Records that expire by cutoff are ignored.
func (rs *records) replay(stored keeper.Reader, client sharding.Incarnation, seq uint64, payload []byte, cutoff int64,
	out *output,
) bool {
	if client.IsZero() && seq == 0 { // the request has no key
		return false
	}
	first, err := rs.find(stored, recordKey(client, seq), cutoff)
	if err == nil && first != nil && first.Link != nil {
		err = first.unlink(stored)
	}
	if err != nil {
		out.Err, out.Unbegun = err, true
	} else if first != nil {
		out.Reply, out.Err = first.repeat(payload)
	}
	return err != nil || first != nil
}

// find returns the record under a key, or nil if there is none or it has expired by the cutoff.
func (rs *records) find(stored keeper.Reader, key []byte, cutoff int64) (*record, error) {
	if rs.index == nil || !rs.index.filter.mayHave(key) {
		return nil, nil
	}
	value, err := stored.Row(key)
	if value == nil {
		return nil, err
	}
	rec := &record{}
	err = rowDecoding.Unmarshal(value, rec)
	if err == nil && rec.Until <= cutoff {
		return nil, nil
	}
	return rec, err
}

// repeat replies to a retry.
func (r *record) repeat(payload []byte) ([]byte, error) {
	same := r.Sum == xxhash.Sum64(payload)
	if !same {
		canonical := fingerprint(payload)
		same = canonical == r.Sum || canonical == r.Canonical
	}
	switch {
	case !same:
		return nil, fmt.Errorf("%w: the command id (Idempotency-Key) was already used for another message to "+
			"this entity: use a new one only for a new request", sharding.ErrBadMessage)
	case r.Refused != nil:
		return nil, onTheWay(r.Refused)
	case r.Text != "":
		return nil, errors.New(r.Text)
	}
	return r.Reply, nil
}

// after adds a duration to a time, without overflow.
func after(t int64, d time.Duration) int64 { return t + min(int64(d), math.MaxInt64-max(t, 0)) }

// scanTime rounds a time up to a second, so that one timer serves many entities.
func scanTime(t int64) int64 {
	return after(t, time.Second-1) / int64(time.Second) * int64(time.Second)
}

// scan is one pass over the records.
type scan struct {
	from     []byte
	rows     int   // to read next; it adapts to the size of the replies
	earliest int64 // expiry of the records that stay
}

const maxScanRows = 1024

// expire removes one page of the records that have expired by the cutoff, if it is time.
func (rs *records) expire(stored keeper.Reader, cutoff int64, retryFor time.Duration, m *meta, out *output) {
	if m.Expire == 0 || m.Expire > m.Now {
		return
	}
	rs.own().chains = slices.DeleteFunc(rs.openChains(), func(c replyChain) bool { return c.until <= cutoff })
	if rs.own().scan == nil {
		rs.index.scan = &scan{from: []byte{rowRecord}, rows: firstRows, earliest: math.MaxInt64}
	}
	s := rs.index.scan
	rows, err := stored.Rows(s.from, s.rows)
	more, size := len(rows) == s.rows, 0
	for _, r := range rows {
		if r.Key[0] != rowRecord {
			more = false
			break
		}
		var rec struct {
			Until int64 `cbor:"1,keyasint"`
		}
		if rowDecoding.Unmarshal(r.Value, &rec) == nil && rec.Until > cutoff {
			s.earliest = min(s.earliest, rec.Until)
		} else {
			out.write(gone(r.Key))
		}
		s.from, size = append(slices.Clip(r.Key), 0), size+len(r.Value)
	}
	switch {
	case err != nil:
		m.Expire = after(m.Now, maxBackoff)
	case more:
		s.rows = min(max(s.rows*batchBytes/max(size, 1), 1), 2*s.rows, maxScanRows)
		m.Expire = after(m.Now, time.Millisecond) // messages go in between
	case s.earliest == math.MaxInt64:
		rs.index, m.Expire, m.Keyed = nil, 0, 0
	default:
		pause := retryFor / 2
		if s.earliest <= m.Now { // they wait for cluster version 4
			pause = max(pause, time.Hour)
		}
		rs.index.scan, m.Expire = nil, scanTime(max(s.earliest, after(m.Now, pause)))
	}
	out.write(m.row()) // it may be the only change
}

// fingerprint identifies the message in a payload, so that a retry can be told from another request with the same
// idempotency key. JSON is hashed by its value, because a client may serialize a retry differently.
func fingerprint(payload []byte) uint64 {
	if keeper.HasFormat(payload, sharding.FormatJSON) {
		return jsonscan.Hash(payload[1:])
	}
	return xxhash.Sum64(payload)
}

var purgedReply = refusalError{Code: keeper.CodePurged, Text: "the request has run, and its reply was purged"}

// scrubRecord replaces the reply in a record's row with the refusal "purged". The key stays, so a retry is still not
// applied. A row that cannot be decoded is deleted.
func scrubRecord(r sharding.Row) (clean sharding.Row, changed bool) {
	var rec record
	if rowDecoding.Unmarshal(r.Value, &rec) != nil {
		return gone(r.Key), true
	}
	rec.Reply, rec.Link, rec.Refused, rec.Text = nil, nil, &purgedReply, ""
	clean = rec.row(r.Key)
	return clean, !bytes.Equal(clean.Value, r.Value)
}
