package region

import (
	"testing"
	"time"
	"unsafe"

	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// benchRegion owns the shard of "e0" when own is set; else "b" does.
func benchRegion(tb testing.TB, own bool) (*Region, sharding.Instant) {
	r := New(Config{Self: member("a"), Type: "t", NumShards: 100, Hosts: true})
	at := sharding.Instant(time.Second)
	if own {
		serveE0(r, at)
		if len(r.Owned()) != 1 {
			tb.Fatal("the shard does not start")
		}
		return r, at
	}
	rec := recordOfE0(member("b"))
	r.Step(at, session.MapChanged{Revision: sharding.Revision{Index: 1}, Records: []protocol.ShardRecord{rec}})
	return r, at
}

// serveE0 gives "a" the shard of "e0".
func serveE0(r *Region, at sharding.Instant) []Command {
	rec := recordOfE0(member("a"))
	out := r.Step(at, session.MapChanged{Revision: sharding.Revision{Index: 1}, Records: []protocol.ShardRecord{rec}})
	out = append(out, r.Step(at, session.Covered{Revision: sharding.Revision{Index: 1}, Until: at.Add(time.Hour)})...)
	return append(out, r.Step(at, session.Ordered{Directive: &protocol.StartShard{Type: "t", Shard: rec}})...)
}

func recordOfE0(owner sharding.Member) protocol.ShardRecord {
	return protocol.ShardRecord{
		Shard:   sharding.ShardOf("e0", 100),
		State:   protocol.Homed,
		Owner:   owner,
		Epoch:   1,
		Granted: 1,
	}
}

var benchCases = []struct {
	name string
	own  bool
}{{"local", true}, {"remote", false}}

func TestMessagesAllocateNothing(t *testing.T) {
	out := make([]Command, 0, 8)
	for _, c := range benchCases {
		r, at := benchRegion(t, c.own)
		m := &Submitted{Entity: "e0", Payload: make([]byte, 100)}
		n := testing.AllocsPerRun(1000, func() { out = r.Submit(at, m, out[:0]) })
		if n > 0 || len(out) != 1 {
			t.Errorf("%s: %v allocations and commands %v, want none and one", c.name, n, out)
		}
	}
	r, at := benchRegion(t, true)
	d := arriving()
	n := testing.AllocsPerRun(1000, func() { d.Seq++; out = r.Arrive(at, member("b"), d, out[:0]) })
	if n > 0 || len(out) != 1 {
		t.Errorf("of a peer: %v allocations and commands %v, want none and one", n, out)
	}
}

func arriving() *protocol.Deliver {
	return &protocol.Deliver{
		Type:    "t",
		Shard:   sharding.ShardOf("e0", 100),
		Epoch:   1,
		Sender:  member("b"),
		Entity:  "e0",
		Payload: make([]byte, 100),
	}
}

// Whoever brings a message may use all but its payload again, also where it waits for its shard.
func TestWhatWaitsIsTheRegionsOwn(t *testing.T) {
	r := New(Config{Self: member("a"), Type: "t", NumShards: 100, Hosts: true})
	at := sharding.Instant(time.Second)
	name := []byte("e0")
	d := arriving()
	d.Entity, d.Seq = unsafe.String(&name[0], len(name)), 1
	r.Arrive(at, member("b"), d, nil)
	if n, _ := r.Buffered(); n != 1 {
		t.Fatalf("%d messages wait, want one", n)
	}
	copy(name, "xx")
	*d = protocol.Deliver{}
	for _, c := range serveE0(r, at) {
		if c, ok := c.(*DeliverLocal); ok {
			if c.Deliver.Entity != "e0" || c.Deliver.Seq != 1 || len(c.Deliver.Payload) != 100 {
				t.Errorf("it has become %+v", c.Deliver)
			}
			return
		}
	}
	t.Error("it was not delivered")
}

func BenchmarkSubmit(b *testing.B) {
	for _, c := range benchCases {
		b.Run(c.name, func(b *testing.B) {
			r, at := benchRegion(b, c.own)
			m := &Submitted{Entity: "e0", Payload: make([]byte, 100)}
			out := make([]Command, 0, 8)
			b.ReportAllocs()
			for b.Loop() {
				out = r.Submit(at, m, out[:0])
			}
		})
	}
}

func BenchmarkArrive(b *testing.B) {
	r, at := benchRegion(b, true)
	from, d := member("b"), arriving()
	out := make([]Command, 0, 8)
	b.ReportAllocs()
	for b.Loop() {
		d.Seq++
		out = r.Arrive(at, from, d, out[:0])
	}
}
