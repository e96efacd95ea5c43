package flat

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// fill gives every exported field a value that is not zero.
func fill(v reflect.Value, next *uint64) {
	switch *next++; {
	case !v.CanSet():
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			fill(v.Field(i), next)
		}
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fill(v.Index(0), next)
		fill(v.Index(1), next)
	case v.Kind() == reflect.String:
		v.SetString(fmt.Sprint("\xff", *next))
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	default:
		v.SetUint(*next<<50 | *next)
	}
}

// variants returns a value with all fields set, and one for each field alone. So a field that is added to a type, and
// not to its encoding, fails the tests.
func variants[T any]() (all []*T) {
	var next uint64
	full := new(T)
	fill(reflect.ValueOf(full).Elem(), &next)
	for i := range reflect.TypeFor[T]().NumField() {
		one := new(T)
		fill(reflect.ValueOf(one).Elem().Field(i), &next)
		all = append(all, one)
	}
	return append(all, full)
}

type sent struct {
	to    sharding.NodeID
	bulk  bool
	frame []byte
}

func send(all ...replication.Send) (frames []sent) {
	o := Outbox{Send: func(to sharding.Member, frame []byte, bulk bool) {
		frames = append(frames, sent{to.Node, bulk, bytes.Clone(frame)})
	}}
	for _, c := range all {
		o.Add(c)
	}
	o.Flush()
	o.Flush()
	return frames
}

func frameOf(messages ...*replication.Message) []byte {
	frame := []byte{protocol.VersionOfBatches}
	for _, m := range messages {
		frame = appendMessage(frame, m)
	}
	return frame
}

func TestEveryFieldIsEncoded(t *testing.T) {
	messages := append(variants[replication.Message](), &replication.Message{Rows: []replication.Row{
		{Key: []byte{1}}, {Entity: "a", Key: []byte{}, Value: []byte{}},
		{Entity: "a", Key: []byte{2}}, {Key: []byte{3}},
	}})
	frame := frameOf(messages...)
	got, err := DecodeFrame(frame)
	require.NoError(t, err)
	clear(frame)
	require.Equal(t, messages, got)
	for _, h := range variants[replication.Head]() {
		r := NewReader(AppendHead(nil, h))
		require.Equal(t, h, r.Head())
		require.NoError(t, r.Err())
		require.False(t, r.More())
	}
}

func TestFormatIsStable(t *testing.T) {
	term := replication.Term{Epoch: 3, Turn: 1}
	frame := frameOf(&replication.Message{
		Kind: replication.Append, Place: replication.Place{Type: "t", Shard: 7}, Term: term,
		Mark:      replication.Mark{At: 4, Hash: 5},
		Committed: 2, Tail: true,
		Records: []replication.Record{{Mark: replication.Mark{At: 5, Hash: 6}, Term: term, Rows: []replication.Row{
			{Entity: "e", Key: []byte("k"), Value: []byte("v")}, {Entity: "e", Key: []byte("d")},
		}}},
	})
	require.Equal(t, "08"+"0174"+"28000000"+"0107030100"+"040500000000000000"+"020008"+"01"+"050600000000000000"+
		"0301"+"02"+"0265016b0276"+"00016400", fmt.Sprintf("%x", frame))
	head := &replication.Head{Term: term, Applied: replication.Mark{At: 4, Hash: 5}, Corrupt: true,
		CompleteAt: 6, Life: 7, Number: 8}
	require.Equal(t, "0301"+"040500000000000000"+"02060708"+"0000000000000000",
		fmt.Sprintf("%x", AppendHead(nil, head)))
}

func TestTruncatedFrameIsRejected(t *testing.T) {
	all := variants[replication.Message]()
	frame := frameOf(all[len(all)-1])
	for n := 2; n < len(frame); n++ {
		_, err := DecodeFrame(frame[:n])
		require.ErrorIs(t, err, ErrMalformed, "%d bytes", n)
	}
	_, err := DecodeFrame([]byte{protocol.Version + 1})
	require.ErrorIs(t, err, protocol.ErrVersion)
}

// A row that repeats an entity takes three bytes, but is hashed and written with the whole id.
func TestExpandingFrameIsRejected(t *testing.T) {
	rows := slices.Repeat([]replication.Row{{Entity: strings.Repeat("e", 64<<10)}}, 300)
	_, err := DecodeFrame(frameOf(&replication.Message{Rows: rows}))
	require.NoError(t, err, "the largest record fits")
	for _, m := range []*replication.Message{
		{Rows: slices.Concat(rows, rows)}, {Records: []replication.Record{{Rows: rows}, {Rows: rows}}},
	} {
		_, err := DecodeFrame(frameOf(m))
		require.ErrorIs(t, err, ErrMalformed)
	}
}

func TestOneFramePerPeerAndConnection(t *testing.T) {
	a, b := sharding.Member{Node: "a"}, sharding.Member{Node: "b"}
	m := variants[replication.Message]()
	all := []replication.Send{
		{To: a, Message: m[0]}, {To: b, Message: m[1]}, {To: a, Message: m[2], Bulk: true}, {To: a, Message: m[3]},
	}
	require.Equal(t, []sent{{"a", false, frameOf(m[0], m[3])}, {"b", false, frameOf(m[1])}, {"a", true, frameOf(m[2])}},
		send(all...))
}

func TestFrameOfAnotherFormatIsRejected(t *testing.T) {
	for _, frame := range [][]byte{nil, replication.Encode(&replication.Message{Kind: replication.Ack})} {
		_, err := DecodeFrame(frame)
		require.ErrorIs(t, err, protocol.ErrVersion)
	}
}

func TestLargeMessageHasItsOwnFrame(t *testing.T) {
	small := &replication.Message{Kind: replication.Ack}
	large := &replication.Message{Rows: []replication.Row{{Value: make([]byte, frameSize)}}}
	frames := send(replication.Send{Message: small}, replication.Send{Message: large},
		replication.Send{Message: small}, replication.Send{Message: small})
	require.Equal(t, []sent{{frame: frameOf(small)}, {frame: frameOf(large)}, {frame: frameOf(small, small)}}, frames)
}

func FuzzDecodeFrame(f *testing.F) {
	for pair := range slices.Chunk(variants[replication.Message](), 2) {
		f.Add(frameOf(pair...)[1:])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		messages, err := DecodeFrame(append([]byte{protocol.VersionOfBatches}, b...))
		if err != nil {
			return
		}
		again, err := DecodeFrame(frameOf(messages...))
		require.NoError(t, err)
		require.Equal(t, messages, again)
	})
}
