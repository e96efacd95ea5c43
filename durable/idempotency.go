package durable

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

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
	Sum     uint64 `cbor:"0,keyasint"` // of the payload: one key names one message
	Until   int64  `cbor:"1,keyasint"` // ns since 1970
	Reply   []byte `cbor:"2,keyasint,omitempty"`
	Refused *Error `cbor:"3,keyasint,omitempty"`
	Text    string `cbor:"4,keyasint,omitempty"` // of an error that was returned with Keep
	// Canonical is the fingerprint of the payload, if that differs from Sum.
	Canonical uint64 `cbor:"5,keyasint,omitempty"`
	// LogAfter is the latest position of the log before the command ran. It is written from cluster version 8 on.
	LogAfter uint64 `cbor:"6,keyasint,omitempty"`
}

// records is what an entity knows in memory about its idempotency records.
type records struct {
	filter filter
	scan   *scan // nil: none is under way
}

// ownRecords notes that the entity has records.
func (e *entity) ownRecords() *records {
	if e.records == nil {
		e.records = &records{}
	}
	return e.records
}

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
	if r.Canonical != 0 {
		field(5, codec.MajorUint, r.Canonical)
	}
	if r.LogAfter != 0 {
		field(6, codec.MajorUint, r.LogAfter)
	}
	return sharding.Row{Key: key, Value: b}
}

func recordKey(client sharding.Incarnation, seq uint64) []byte {
	key := append(make([]byte, 0, 1+len(client)+8), rowRecord)
	return binary.BigEndian.AppendUint64(append(key, client[:]...), seq)
}

// repeats answers a request whose key has a record, or cannot be looked up. It returns false for any other.
func (e *entity) repeats(in *sharding.Incoming, out *output) bool {
	client, seq := in.Context.Command()
	if client.IsZero() && seq == 0 {
		return false
	}
	first, err := e.findRecord(recordKey(client, seq))
	if err != nil {
		out.Err, out.Unbegun = err, true
	} else if first != nil {
		out.Reply, out.Err = first.repeat(in.Payload)
	}
	return err != nil || first != nil
}

// execute runs the command of an ask or a tell that has no record.
func (e *entity) execute(in *sharding.Incoming, out *output) result {
	c := call{payload: in.Payload}
	client, seq := in.Context.Command()
	if !client.IsZero() || seq != 0 {
		c.key, c.automatic = keyText(client, seq), seq >= keeper.AutomaticSeq
	}
	logAfter := max(e.nextPosition(), 1) - 1
	r := e.run(in, c, out)
	if c.key != "" && (!c.automatic || !r.read) {
		e.record(recordKey(client, seq), in, r, logAfter, out)
	}
	r.replyTo(out)
	return r
}

// record stores the reply to a request, if it is final.
func (e *entity) record(key []byte, in *sharding.Incoming, r result, logAfter uint64, out *output) {
	rec := record{Reply: r.reply, Refused: r.refusal(), LogAfter: logAfter}
	switch {
	case rec.Refused != nil:
	case !r.committed:
		return // a retry runs it again
	case r.err != nil:
		rec.Text = errorText(r.err)
	}
	rec.Sum, rec.Until = xxhash.Sum64(in.Payload), after(e.meta.Now, e.kind.retryFor)
	if canonical := fingerprint(in.Payload); canonical != rec.Sum {
		rec.Canonical = canonical
	}
	out.write(rec.row(key))
	e.meta.Keyed = e.meta.Now
	if e.records == nil {
		e.meta.Expire = scanTime(rec.Until)
	} else if s := e.records.scan; s != nil {
		s.earliest = min(s.earliest, rec.Until)
	}
	e.ownRecords().filter.add(key)
}

func (r result) replyTo(out *output) {
	if out.Reply = r.reply; r.err != nil {
		out.Reply, out.Err = nil, onTheWay(r.err)
		_, full := errors.AsType[*backpressure](r.err)
		_, down := errors.AsType[*unavailable](r.err)
		out.Unbegun = full || down
	}
}

// findRecord returns the record under a key, or nil if there is none or it has expired.
func (e *entity) findRecord(key []byte) (rec *record, err error) {
	var value []byte
	if e.records != nil && e.records.filter.mayHave(key) {
		value, err = e.host.Row(key)
	}
	if value != nil {
		rec = &record{}
		if err = rowDecoding.Unmarshal(value, rec); err == nil && rec.Until <= e.cutoff() {
			rec = nil
		}
	}
	return rec, err
}

// cutoff is the time up to which records have expired. Before cluster version 4 they also deduplicate Sends, whose
// sender may be down for longer than RetryFor. So time passes for them only while requests with keys arrive.
func (e *entity) cutoff() int64 {
	if e.usesBatches() {
		return e.meta.Now
	}
	return e.meta.Keyed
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

// Expires implements keeper.Keeper.
func (e *entity) Expires() int64 {
	if at := e.pastExpires(); at != 0 && (e.meta.Expire == 0 || at < e.meta.Expire) {
		return at
	}
	return e.meta.Expire
}

// expire removes the expired records of one page, if it is time.
func (e *entity) expire(out *output) {
	if e.meta.Expire == 0 || e.meta.Expire > e.meta.Now {
		return
	}
	if e.ownRecords().scan == nil {
		e.records.scan = &scan{from: []byte{rowRecord}, rows: firstRows, earliest: math.MaxInt64}
	}
	s := e.records.scan
	rows, err := e.host.Rows(s.from, s.rows)
	more, size := len(rows) == s.rows, 0
	for _, r := range rows {
		if r.Key[0] != rowRecord {
			more = false
			break
		}
		var rec struct {
			Until int64 `cbor:"1,keyasint"`
		}
		if rowDecoding.Unmarshal(r.Value, &rec) == nil && rec.Until > e.cutoff() {
			s.earliest = min(s.earliest, rec.Until)
		} else {
			out.write(gone(r.Key))
		}
		s.from, size = append(slices.Clip(r.Key), 0), size+len(r.Value)
	}
	switch {
	case err != nil:
		e.meta.Expire = after(e.meta.Now, maxBackoff)
	case more:
		s.rows = min(max(s.rows*batchBytes/max(size, 1), 1), 2*s.rows, maxScanRows)
		e.meta.Expire = after(e.meta.Now, time.Millisecond) // messages go in between
	case s.earliest == math.MaxInt64:
		e.records, e.meta.Expire, e.meta.Keyed = nil, 0, 0
	default:
		pause := e.kind.retryFor / 2
		if s.earliest <= e.meta.Now { // they wait for cluster version 4
			pause = max(pause, time.Hour)
		}
		e.records.scan, e.meta.Expire = nil, scanTime(max(s.earliest, after(e.meta.Now, pause)))
	}
	out.write(e.meta.row()) // it may be the only change
}

// RetryFor tells the node for how long clients can rely on a key.
func (e *entity) RetryFor() time.Duration { return e.kind.retryFor }
