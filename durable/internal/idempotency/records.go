// Package idempotency runs a request at most once for each idempotency key, which is a client ID and a sequence
// number. It works on the rows of one entity, and runs no command itself.
//
// The caller first tries [Records.Replay]. If there is no record, it runs the request, and passes the result of
// [NewRecord] to [Records.Add]. The record is committed atomically with the request's changes, so after a crash both
// exist or neither does. A retry with the same key gets:
//
//   - the first reply or refusal (a final error with a code), whatever the state has become since;
//   - the error's text, if the handler committed its changes in spite of an error without a code (durable.Keep);
//   - the refusal "purged", if an operator has since erased the entity's data; see [Scrub];
//   - sharding.ErrBadMessage, if its message differs from the first one; see [Fingerprint];
//   - a new run, if the first one failed without a change or a refusal, or the record is older than retryFor.
//
// Records are read on demand, and a Bloom filter saves the read for most new keys. [Records.Expire] scans one page per
// call. Scans are at least half of retryFor apart, so each record is scanned only a few times. A cutoff is the time up
// to which records count as expired; it is normally rows.Meta.Now, the entity's clock. Times are in ns since 1970.
package idempotency

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/internal/encoding/delta"
	"github.com/droverhq/drover/internal/encoding/jsonscan"
	"github.com/droverhq/drover/sharding"
)

// Record is the final outcome of a request: a reply, a refusal, or the text of another error.
type Record struct {
	PayloadHash uint64        `cbor:"0,keyasint"` // one key names one message
	Expiry      int64         `cbor:"1,keyasint"` // ns since 1970
	Reply       []byte        `cbor:"2,keyasint,omitempty"`
	Refused     *wire.Refusal `cbor:"3,keyasint,omitempty"`
	ErrorText   string        `cbor:"4,keyasint,omitempty"` // of durable.Keep with an error that has no code
	// Canonical is the fingerprint of the payload, if that differs from PayloadHash.
	Canonical uint64 `cbor:"5,keyasint,omitempty"`
	// LogAfter is the position of the last entry in the entity's append-only log before the command ran. It is written
	// from cluster version 8 on.
	LogAfter uint64 `cbor:"6,keyasint,omitempty"`
	// Link is the key of the row that has the reply instead; see replyChain.
	Link []byte `cbor:"7,keyasint,omitempty"`
	// Echo and Order rebuild the reply from the request; see echo.go. They are written from cluster version 11 on.
	Echo  []byte `cbor:"8,keyasint,omitempty"`
	Order []byte `cbor:"9,keyasint,omitempty"`
}

// Records are the idempotency records of one entity. The zero value has none. They maintain two times in rows.Meta:
// NextExpiry, of the next scan, and LastKeyed, of the latest record.
type Records struct {
	index *recordIndex // nil: there are no records
}

// recordIndex is what is known in memory about the records.
type recordIndex struct {
	filter filter
	scan   *scan        // nil: none is under way
	chains []replyChain // the one that was used last is the last
}

// Exist reports whether there may be any records.
func (rs *Records) Exist() bool { return rs.index != nil }

// ensureIndex notes that there are records, and returns their index.
func (rs *Records) ensureIndex() *recordIndex {
	if rs.index == nil {
		rs.index = &recordIndex{}
	}
	return rs.index
}

// Load notes the key of a stored record.
func (rs *Records) Load(key []byte) { rs.ensureIndex().filter.add(key) }

// SkipLoad notes that there are records whose keys were not loaded, so that every lookup reads the store.
func (rs *Records) SkipLoad() { rs.ensureIndex().filter.disable() }

// row writes what rows.Put would. The usual record needs no reflection.
func (r *Record) row(key []byte) sharding.Row {
	if r.Refused != nil || r.ErrorText != "" || r.Expiry < 0 {
		return rows.Put(key, new(*r))
	}
	b := append(make([]byte, 0, 48+len(r.Reply)+len(r.Echo)+len(r.Order)), codec.MajorMap)
	field := func(name, major byte, n uint64) {
		b[0]++ // the head counts the entries
		b = codec.AppendHead(append(b, name), major, n)
	}
	bytesField := func(name byte, value []byte) {
		if len(value) > 0 {
			field(name, codec.MajorBytes, uint64(len(value)))
			b = append(b, value...)
		}
	}
	field(0, codec.MajorUint, r.PayloadHash)
	field(1, codec.MajorUint, uint64(r.Expiry))
	bytesField(2, r.Reply)
	b = rows.AppendField(b, 5, r.Canonical)
	b = rows.AppendField(b, 6, r.LogAfter)
	bytesField(7, r.Link)
	bytesField(8, r.Echo)
	bytesField(9, r.Order)
	return sharding.Row{Key: key, Value: b}
}

// Key returns the key of the row for a client's request.
func Key(client sharding.Incarnation, seq uint64) []byte {
	key := append(make([]byte, 0, 1+len(client)+8), rows.KeyIdempotency)
	return binary.BigEndian.AppendUint64(append(key, client[:]...), seq)
}

// NewRecord returns the record of a request's outcome. committed says whether the request's changes are being stored.
// If final is false, the request has failed without a change: nothing must be recorded, so that a retry runs it again.
func NewRecord(payload, reply []byte, err error, committed bool) (rec Record, final bool) {
	rec = Record{Reply: reply, Refused: wire.RefusalOf(err)}
	switch {
	case rec.Refused != nil:
	case !committed:
		return rec, false
	case err != nil:
		rec.ErrorText = wire.ErrorText(err)
	}
	rec.PayloadHash = xxhash.Sum64(payload)
	if canonical := Fingerprint(payload); canonical != rec.PayloadHash {
		rec.Canonical = canonical
	}
	return rec, true
}

// Add stores a record that expires after retryFor. out must hold the changes of the same request. With chain set, the
// reply goes into a reply chain.
func (rs *Records) Add(key []byte, rec *Record, retryFor time.Duration, chain bool, m *rows.Meta, out *rows.Output) {
	rec.Expiry = rows.AddTime(m.Now, retryFor)
	m.LastKeyed = m.Now
	if rs.index == nil {
		m.NextExpiry = rows.CeilSecond(rec.Expiry)
	} else if s := rs.index.scan; s != nil {
		s.earliest = min(s.earliest, rec.Expiry)
	}
	rs.Load(key)
	if chain {
		rs.index.chains = rec.chainReply(key, rs.index.chains, retryFor, out)
	}
	out.Write(rec.row(key))
}

// Replay sets the reply in out if a request is a retry, or if its record cannot be read, and reports whether it has.
// Otherwise the caller runs the request. Records that expire by cutoff are ignored.
func (rs *Records) Replay(stored keeper.Reader, client sharding.Incarnation, seq uint64, payload []byte, cutoff int64,
	out *rows.Output,
) bool {
	if client.IsZero() && seq == 0 { // the request has no key
		return false
	}
	first, err := rs.Find(stored, Key(client, seq), cutoff)
	if err == nil && first != nil && first.Link != nil && first.Echo == nil {
		err = first.readChainedReply(stored)
	}
	if err != nil {
		out.Err, out.Unbegun = err, true // this attempt has not run, so the client may retry
	} else if first != nil {
		out.Reply, out.Err = first.replyTo(payload)
	}
	return err != nil || first != nil
}

// Find returns the record under a key, or nil if there is none or it has expired by the cutoff.
func (rs *Records) Find(stored keeper.Reader, key []byte, cutoff int64) (*Record, error) {
	if rs.index == nil || !rs.index.filter.mayHave(key) {
		return nil, nil
	}
	value, err := stored.Row(key)
	if value == nil {
		return nil, err
	}
	rec := &Record{}
	err = rows.Decoder.Unmarshal(value, rec)
	if err == nil && rec.Expiry <= cutoff {
		return nil, nil
	}
	return rec, err
}

// replyTo returns the stored outcome, or an error if the payload is not that of the first request.
func (r *Record) replyTo(payload []byte) ([]byte, error) {
	same := r.PayloadHash == xxhash.Sum64(payload)
	if !same {
		canonical := Fingerprint(payload)
		same = canonical == r.PayloadHash || canonical == r.Canonical
	}
	switch {
	case !same:
		return nil, fmt.Errorf("%w: the command id (Idempotency-Key) was already used for another message to "+
			"this entity: use a new one only for a new request", sharding.ErrBadMessage)
	case r.Refused != nil:
		return nil, wire.ToEntityError(r.Refused)
	case r.ErrorText != "":
		return nil, errors.New(r.ErrorText)
	case r.Echo != nil:
		return r.echoedReply(payload)
	}
	return r.Reply, nil
}

// scan is one pass over the records.
type scan struct {
	from     []byte
	rows     int   // to read next; it adapts to the size of the replies
	earliest int64 // expiry of the records that stay
}

const (
	firstScanRows = 8
	maxScanRows   = 1024
	scanBackoff   = time.Minute // after a read has failed
)

// Expire removes one page of the records that have expired by the cutoff, if it is time.
func (rs *Records) Expire(stored keeper.Reader, cutoff int64, retryFor time.Duration, m *rows.Meta, out *rows.Output) {
	if m.NextExpiry == 0 || m.NextExpiry > m.Now {
		return
	}
	rs.ensureIndex()
	rs.index.chains = slices.DeleteFunc(rs.index.chains, func(c replyChain) bool { return c.expiry <= cutoff })
	if rs.index.scan == nil {
		rs.index.scan = &scan{from: []byte{rows.KeyIdempotency}, rows: firstScanRows, earliest: math.MaxInt64}
	}
	s := rs.index.scan
	found, err := stored.Rows(s.from, s.rows)
	more, size := len(found) == s.rows, 0
	for _, r := range found {
		if r.Key[0] != rows.KeyIdempotency {
			more = false
			break
		}
		var rec struct {
			Until int64 `cbor:"1,keyasint"`
		}
		if rows.Decoder.Unmarshal(r.Value, &rec) == nil && rec.Until > cutoff {
			s.earliest = min(s.earliest, rec.Until)
		} else {
			out.Write(rows.Delete(r.Key))
		}
		s.from, size = append(slices.Clip(r.Key), 0), size+len(r.Value)
	}
	switch {
	case err != nil:
		m.NextExpiry = rows.AddTime(m.Now, scanBackoff)
	case more:
		s.rows = min(max(s.rows*rows.TargetBytes/max(size, 1), 1), 2*s.rows, maxScanRows)
		m.NextExpiry = rows.AddTime(m.Now, time.Millisecond) // messages go in between
	case s.earliest == math.MaxInt64:
		rs.index, m.NextExpiry, m.LastKeyed = nil, 0, 0
	default:
		pause := retryFor / 2
		if s.earliest <= m.Now { // before cluster version 4, the cutoff stands still while the entity is idle
			pause = max(pause, time.Hour)
		}
		rs.index.scan, m.NextExpiry = nil, rows.CeilSecond(max(s.earliest, rows.AddTime(m.Now, pause)))
	}
	out.Write(m.Row()) // it may be the only change
}

// Fingerprint identifies the message in a payload, so that a retry can be told from another request with the same
// idempotency key. JSON is hashed by its value, because a client may serialize a retry differently.
func Fingerprint(payload []byte) uint64 {
	if keeper.HasFormat(payload, sharding.FormatJSON) {
		return jsonscan.Hash(payload[1:])
	}
	return xxhash.Sum64(payload)
}

var purgedReply = wire.Refusal{Code: keeper.CodePurged, Text: keeper.PurgedText}

// Scrub replaces the reply in a record's row with the refusal "purged". The key stays, so a retry is still not
// applied. A row that cannot be decoded is deleted.
func Scrub(r sharding.Row) (clean sharding.Row, changed bool) {
	var rec Record
	if rows.Decoder.Unmarshal(r.Value, &rec) != nil {
		return rows.Delete(r.Key), true
	}
	rec.Reply, rec.Link, rec.Echo, rec.Order, rec.Refused, rec.ErrorText = nil, nil, nil, nil, &purgedReply, ""
	clean = rec.row(r.Key)
	return clean, !bytes.Equal(clean.Value, r.Value)
}

// An entity that replies with most of its state would store that again for every idempotency key. So large replies
// form chains: the first is stored whole, and each later one as a delta from the one before. A record names its link.
//
// A link has the form of a record, so expiry and purges need no other code. Its key is shorter: the prefix, an 8-byte
// chain ID and a 1-byte number. All links of a chain expire together, and no earlier than the records that name them.

// replyChain is a chain that can take further replies.
type replyChain struct {
	rows.DeltaChain
	id     uint64
	expiry int64  // of all its links
	last   []byte // the latest reply
}

// maxReplyChains is how many chains stay open, so that commands with unlike replies can alternate. Each keeps one
// reply in memory.
const maxReplyChains = 2

const linkKeySize = 10

var errBrokenReply = errors.New("the request has run, but a part of its stored reply is missing")

// chainReply moves the reply of a record, which will be stored under a key, into a chain. It returns the chains to
// keep.
func (r *Record) chainReply(key []byte, chains []replyChain, retryFor time.Duration, out *rows.Output) []replyChain {
	chains = slices.DeleteFunc(chains,
		func(c replyChain) bool { return c.expiry < r.Expiry || c.Rows == rows.MaxDeltas })
	// Only a retry reads the chain, so it may be long.
	limit := rows.DeltaChain{Rows: rows.MaxDeltas, Bytes: max(len(r.Reply), rows.TargetBytes)}
	var c replyChain
	var stored []byte
	for i := len(chains) - 1; i >= 0 && stored == nil; i-- {
		stored = chains[i].Extend(chains[i].last, r.Reply, limit)
		if stored != nil {
			c = chains[i]
			chains = slices.Delete(chains, i, i+1)
		}
	}
	if stored == nil {
		c.id = xxhash.Sum64(binary.BigEndian.AppendUint64(slices.Clip(key), uint64(r.Expiry)))
		c.expiry, stored = rows.AddTime(r.Expiry, retryFor/8), r.Reply
		chains = slices.Delete(chains, 0, max(len(chains)-maxReplyChains+1, 0))
		out.Write(sharding.Row{Key: []byte{rows.KeyReplyChains}, Value: []byte{1}}) // stops older releases
	}
	// A caller in the same process owns the reply, and may change it.
	c.last = append(c.last[:0], r.Reply...)
	r.Reply, r.Link = nil, append(rows.NumberedKey(rows.KeyIdempotency, c.id), byte(c.Rows))
	out.Write((&Record{Expiry: c.expiry, Reply: stored}).row(r.Link))
	return append(chains, c)
}

// readChainedReply reads the reply of a record from its chain.
func (r *Record) readChainedReply(stored keeper.Reader) error {
	if len(r.Link) != linkKeySize {
		return errBrokenReply
	}
	links := int(r.Link[linkKeySize-1]) + 1
	found, err := stored.Rows(r.Link[:linkKeySize-1], links)
	if err != nil {
		return err
	} else if len(found) != links || !bytes.Equal(found[links-1].Key, r.Link) {
		return errBrokenReply
	}
	chain := make([][]byte, links)
	for i, row := range found {
		var link Record
		if err := rows.Decoder.Unmarshal(row.Value, &link); err != nil {
			return err
		}
		if link.Refused != nil { // a purge has reached the link before the record
			r.Refused = link.Refused
			return nil
		}
		chain[i] = link.Reply
	}
	r.Reply = chain[0]
	if links > 1 {
		r.Reply, err = delta.Apply(nil, chain[0], chain[1:])
	}
	return err
}

// CloseChains drops the replies in memory, so that no later reply is a delta from a purged one.
func (rs *Records) CloseChains() {
	if rs.index != nil {
		rs.index.chains = nil
	}
}

// Size returns the bytes of the replies that are kept in memory.
func (rs *Records) Size() (n int) {
	if rs.index != nil {
		for _, c := range rs.index.chains {
			n += cap(c.last)
		}
	}
	return n
}
