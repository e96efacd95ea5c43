package protocol

import (
	"bytes"
	"encoding/hex"
	"flag"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

var updateData = flag.Bool("update-data", false, "write testdata/data_frames.txt anew")

func incarnation(b byte) (i sharding.Incarnation) {
	for k := range i {
		i[k] = b + byte(k)
	}
	return i
}

type dataCase struct {
	name string
	m    Message
}

func dataCases() []dataCase {
	a := sharding.Member{Node: "node-a", Incarnation: incarnation(1)}
	return []dataCase{
		{"tell", &Deliver{
			Type:    "counter",
			Shard:   7,
			Epoch:   3,
			Sender:  a,
			Seq:     300,
			Entity:  "user-42",
			Payload: []byte("hello"),
		}},
		{"ask", &Deliver{
			Type:     "counter",
			Shard:    99,
			Epoch:    1 << 40,
			Sender:   a,
			Seq:      1,
			Hops:     5,
			Mode:     Ask,
			Ask:      17,
			Deadline: 5000,
			Held:     300,
			Command:  Command{Client: incarnation(9), Seq: 4},
			Entity:   "a/b\x00..",
			Payload:  []byte{0xff},
		}},
		{"forwarded", &Deliver{
			Type:    "counter",
			Shard:   7,
			Epoch:   300,
			Origin:  298,
			Sender:  a,
			Seq:     300,
			Hops:    2,
			Held:    7,
			Entity:  "user-42",
			Payload: []byte("hello"),
		}},
		{"start", &Deliver{Type: "t", Mode: Start, Ask: 1, Seq: 1, Sender: a, Entity: "e"}},
		{"empty", &Deliver{}},
		{"largest", &Deliver{
			Type:     sharding.TypeName(strings.Repeat("t", MaxName)),
			Shard:    1<<32 - 1,
			Epoch:    1<<64 - 1,
			Sender:   a,
			Seq:      1<<64 - 1,
			Hops:     255,
			Deadline: 1<<63 - 1,
			Ask:      1<<64 - 1,
			Mode:     Ask,
			Entity:   strings.Repeat("e", sharding.MaxEntityID),
		}},
		{"reply", &Reply{Ask: 17, Status: StatusOK, Payload: []byte("world")}},
		{"unavailable", &Reply{
			Ask:    1,
			Status: StatusUnavailable,
			Home:   &MovedTo{Type: "counter", Shard: 7, Owner: a, Epoch: 4},
		}},
		{"moved", &SenderMoved{Type: "counter", Shard: 7, Epoch: 3, From: 1, Seq: 12}},
		{"done", &SenderDone{Type: "counter", Shard: 7, Epoch: 4, Sender: a, From: 1, Seq: 12}},
		{"closed", &SenderDone{Type: "counter", Shard: 7, Epoch: 4, Sender: a}},
		{"route", &Route{Path: "/user/worker", Payload: []byte("hello")}},
		{"route-ask", &Route{Path: "/user/worker", Ask: 1<<64 - 1, Deadline: 5000, Payload: []byte{0xff}}},
		{"route-reply", &RouteReply{Ask: 17, Status: RouteLate, Payload: []byte("world")}},
		{"depth-query", &DepthQuery{ID: 300, Paths: []string{"/user/worker", ""}}},
		{"probe", &DepthQuery{}},
		{"depths", &Depths{ID: 300, Depths: []PathDepth{{"/user/worker", 1 << 40}, {"", 0}}}},
		{"ask-of-an-entity", &Deliver{
			Type:    "stock",
			Shard:   7,
			Epoch:   3,
			Sender:  a,
			Seq:     300,
			Mode:    Ask,
			Ask:     17,
			Command: Command{Client: incarnation(9), Seq: 4},
			Waiting: Chain("").With("cart", "ada").With("order", "1"),
			Entity:  "tea",
			Payload: []byte("hello"),
		}},
		{"split", &SenderSplit{Type: "counter", Child: 107, Seq: 300}},
		{"withdraw", &Withdraw{Type: "counter", Shard: 7, Sender: incarnation(9), Ask: 17, Hops: 1, Deadline: 300}},
	}
}

// Golden bytes: the form of version 1 never changes because adjacent versions run side by side.
func TestDataFramesKeepTheirBytes(t *testing.T) {
	var got strings.Builder
	for _, c := range dataCases() {
		b, err := appendData(nil, c.m)
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		got.WriteString(c.name + " " + hex.EncodeToString(b) + "\n")
	}
	path := filepath.Join("testdata", "data_frames.txt")
	if *updateData {
		if err := os.WriteFile(path, []byte(got.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got.String() != string(want) {
		t.Errorf("data frames have other bytes than %s; a new form needs a new version. Got:\n%s", path, got.String())
	}
}

func TestDataFramesRoundTrip(t *testing.T) {
	for _, c := range dataCases() {
		t.Run(c.name, func(t *testing.T) {
			b, err := appendData([]byte("kept"), c.m)
			if err != nil {
				t.Fatal(err)
			}
			if !bytes.HasPrefix(b, []byte("kept")) {
				t.Fatal("what was in dst is gone")
			}
			got, err := decodeData(c.m.FrameKind(), b[4:])
			if err != nil {
				t.Fatal(err)
			}
			if !reflect.DeepEqual(got, c.m) {
				t.Errorf("got  %+v\nwant %+v", got, c.m)
			}
		})
	}
}

// Every proper prefix is an error, or, where a payload ends the frame, a message with a shorter payload.
func TestDataFramesCutShort(t *testing.T) {
	for _, c := range dataCases() {
		b, err := appendData(nil, c.m)
		if err != nil {
			t.Fatal(err)
		}
		var payload int
		switch m := c.m.(type) {
		case *Deliver:
			payload = len(m.Payload)
		case *Reply:
			payload = len(m.Payload)
		case *Route:
			payload = len(m.Payload)
		case *RouteReply:
			payload = len(m.Payload)
		}
		for n := range len(b) {
			_, err := decodeData(c.m.FrameKind(), b[:n])
			if wantErr := n < len(b)-payload; (err != nil) != wantErr {
				t.Errorf("%s cut to %d of %d bytes: error %v, want one: %v", c.name, n, len(b), err, wantErr)
			}
		}
	}
}

func TestDataFramesOutOfBounds(t *testing.T) {
	long := strings.Repeat("x", MaxName+1)
	for name, m := range map[string]Message{
		"type":     &Deliver{Type: sharding.TypeName(long)},
		"node":     &Deliver{Sender: sharding.Member{Node: sharding.NodeID(long)}},
		"entity":   &Deliver{Entity: strings.Repeat("x", sharding.MaxEntityID+1)},
		"payload":  &Deliver{Payload: make([]byte, MaxPayload+1)},
		"mode":     &Deliver{Mode: 3},
		"deadline": &Deliver{Deadline: -1},
		"status":   &Reply{Status: 9},
		"reply":    &Reply{Payload: make([]byte, MaxReply+1)},
		"home":     &Reply{Home: &MovedTo{Type: sharding.TypeName(long)}},
		"moved":    &SenderMoved{Type: sharding.TypeName(long)},
		"split":    &SenderSplit{Type: sharding.TypeName(long)},
		"withdraw": &Withdraw{Type: sharding.TypeName(long)},
		"done":     &SenderDone{Sender: sharding.Member{Node: sharding.NodeID(long)}},
		"path":     &Route{Path: long},
		"message":  &Route{Payload: make([]byte, MaxPayload+1)},
		"late":     &Route{Deadline: -1},
		"outcome":  &RouteReply{Status: 7},
		"answer":   &RouteReply{Payload: make([]byte, MaxPayload+1)},
		"paths":    &DepthQuery{Paths: make([]string, MaxPaths+1)},
		"query":    &DepthQuery{Paths: []string{long}},
		"depths":   &Depths{Depths: make([]PathDepth, MaxPaths+1)},
		"depth":    &Depths{Depths: []PathDepth{{Path: long}}},
		"control":  &Leading{},
	} {
		if _, err := appendData(nil, m); err == nil {
			t.Errorf("%s: encoded, want an error", name)
		}
		if m.FrameKind() < FrameDeliver {
			continue
		}
		if dst, err := AppendFrame([]byte("kept"), m); err == nil || string(dst) != "kept" {
			t.Errorf("%s: dst is %q after the error %v, want it as it was", name, dst, err)
		}
	}
	moved, err := appendData(nil, &SenderMoved{Type: "t"})
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		kind FrameKind
		body []byte
	}{
		"control kind":     {FrameLeading, nil},
		"bytes too many":   {FrameSenderMoved, append(moved, 0)},
		"unknown flags":    {FrameReply, []byte{0x80, 0, 0}},
		"unknown mode":     {FrameDeliver, append([]byte{3}, make([]byte, 40)...)},
		"unknown status":   {FrameReply, []byte{0, 0, 9}},
		"unknown more":     {FrameDeliver, chained(4, "")},
		"no more flags":    {FrameDeliver, chained(0, "")},
		"torn chain":       {FrameDeliver, chained(1, "\x01t\x02e")},
		"half an entity":   {FrameDeliver, chained(1, "\x01t\x01e\x01t")},
		"chain too long":   {FrameDeliver, chained(1, strings.Repeat("\x01t\x01e", MaxChain+1))},
		"varint overflow":  {FrameReply, append([]byte{0}, bytes.Repeat([]byte{0xff}, 11)...)},
		"shard too large":  {FrameSenderMoved, []byte{0, 0xff, 0xff, 0xff, 0xff, 0x7f, 0, 0, 0}},
		"payload too long": {FrameReply, append([]byte{0, 0, 0}, make([]byte, MaxReply+1)...)},
	} {
		if m, err := decodeData(c.kind, c.body); err == nil {
			t.Errorf("%s: decoded %+v, want an error", name, m)
		}
	}
}

func TestConfirmedIsAnOptionalLastByte(t *testing.T) {
	bare := SenderDone{Type: "t", Epoch: 4, From: 1, Seq: 12}
	released, err := AppendFrame(nil, &bare)
	require.NoError(t, err)
	for suffix, confirmed := range map[string]*bool{"": nil, "\x00": new(false), "\x01": new(true)} {
		m := bare
		m.Confirmed = confirmed
		frame, err := AppendFrame(nil, &m)
		require.NoError(t, err)
		assert.Equal(t, string(released)+suffix, string(frame))
		got, err := DecodeFrame(frame)
		require.NoError(t, err)
		assert.Equal(t, &m, got)
	}
	for _, suffix := range []string{"\x02", "\x01\x00"} {
		_, err := DecodeFrame([]byte(string(released) + suffix))
		assert.Error(t, err, "suffix %q", suffix)
	}
}

// A payload cannot be appended to over the frame that follows it in the read buffer.
func TestPayloadHasNoRoom(t *testing.T) {
	b, err := appendData(nil, &Reply{Payload: []byte("abc")})
	if err != nil {
		t.Fatal(err)
	}
	buf := append(b, "next frame"...)
	m, err := decodeData(FrameReply, buf[:len(b)])
	if err != nil {
		t.Fatal(err)
	}
	_ = append(m.(*Reply).Payload, "over"...)
	if string(buf[len(b):]) != "next frame" {
		t.Error("appending to a payload wrote into the next frame")
	}
}

func FuzzDecodeData(f *testing.F) {
	for _, c := range dataCases() {
		b, err := appendData(nil, c.m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(uint8(c.m.FrameKind()), b)
	}
	traced, err := appendData(nil, &Deliver{Type: "t", Entity: "e", Waiting: Chain("").With("t", "a"), Trace: "opaque"})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(uint8(FrameDeliver), traced)
	confirmed, err := appendData(nil, &SenderDone{Type: "t", From: 1, Seq: 2, Confirmed: new(true)})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(uint8(FrameSenderDone), confirmed)
	f.Fuzz(func(t *testing.T, kind uint8, body []byte) {
		m, err := decodeData(FrameKind(kind), body)
		if err != nil {
			return
		}
		b, err := appendData(nil, m)
		if err != nil {
			t.Fatalf("decoded %+v, but it does not encode: %v", m, err)
		}
		again, err := decodeData(FrameKind(kind), b)
		if err != nil || !reflect.DeepEqual(m, again) {
			t.Fatalf("decode, encode, decode: %+v became %+v, %v", m, again, err)
		}
	})
}

func TestDecodeDeliverAllocatesOnce(t *testing.T) {
	b, err := appendData(nil, dataCases()[0].m)
	if err != nil {
		t.Fatal(err)
	}
	if n := testing.AllocsPerRun(100, func() { sink, _ = decodeData(FrameDeliver, b) }); n > 1 {
		t.Errorf("decoding a Deliver allocates %v times, want at most the message itself", n)
	}
	m := dataCases()[0].m
	buf := make([]byte, 0, 512)
	if n := testing.AllocsPerRun(100, func() { buf, _ = appendData(buf[:0], m) }); n > 0 {
		t.Errorf("encoding a Deliver into a buffer allocates %v times, want 0", n)
	}
}

var sink Message

func BenchmarkData(b *testing.B) {
	m := &Deliver{
		Type:    "counter",
		Shard:   7,
		Epoch:   3,
		Sender:  sharding.Member{Node: "node-a", Incarnation: incarnation(1)},
		Seq:     300,
		Entity:  "user-42",
		Payload: make([]byte, 100),
	}
	buf, err := appendData(nil, m)
	if err != nil {
		b.Fatal(err)
	}
	b.Run("encode", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			buf, _ = appendData(buf[:0], m)
		}
	})
	b.Run("decode", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			sink, _ = decodeData(FrameDeliver, buf)
		}
	})
}
