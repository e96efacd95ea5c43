package durable

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

type benchContext struct{ sharding.Context }

func (benchContext) ID() string { return "a" }

func (benchContext) Type() sharding.TypeName { return "bench" }

func (benchContext) Command() (sharding.Incarnation, uint64) { return sharding.Incarnation{}, 0 }

type benchLine struct {
	SKU   string `json:"sku"`
	Note  string `json:"note,omitempty"`
	Cents int64  `json:"cents"`
}

type benchID [16]byte

func (id benchID) MarshalBinary() ([]byte, error) { return id[:], nil }

func (id *benchID) UnmarshalBinary(b []byte) error { copy(id[:], b); return nil }

// BenchmarkWrite measures one command that changes the state, from encoding its message to decoding its reply.
func BenchmarkWrite(b *testing.B) {
	line := func(i int) benchLine { return benchLine{fmt.Sprint("sku-", i), "gift wrap, please", int64(i)} }
	lines, byKey := make([]benchLine, 22_000), map[string]benchLine{}
	for i := range lines {
		lines[i] = line(i)
	}
	for i := range 18_000 {
		byKey[fmt.Sprint("key-", i)] = line(i)
	}
	times, ids := make([]time.Time, 32_000), make([]benchID, 61_000)
	for i := range times {
		times[i] = time.Unix(int64(i), 123456789).UTC()
	}
	for i := range ids {
		binary.BigEndian.PutUint64(ids[i][:], uint64(i))
	}
	benchWrite(b, "flat", 0)
	benchWrite(b, "small", map[string]benchLine{"a": line(1), "b": line(2), "c": line(3)})
	benchWrite(b, "1MiB-bytes", make([]byte, 1<<20))
	benchWrite(b, "1MiB-string", string(make([]byte, 1<<20)))
	benchWrite(b, "1MiB-slice", lines)
	benchWrite(b, "1MiB-map", byKey)
	benchWrite(b, "1MiB-times", times)
	benchWrite(b, "1MiB-marshalers", ids)
}

func benchWrite[T any](b *testing.B, name string, data T) {
	type state struct {
		N    int64
		Data T
	}
	b.Run(name, func(b *testing.B) {
		k := New("bench", Options[state]{}, On(Command[state, benchLine, int64]{Name: "add"},
			func(s *state, _ *Turn, m benchLine) (int64, error) {
				s.N, s.Data = s.N+m.Cents, data
				return s.N, nil
			})).NewKeeper().(keeper.Keeper)
		require.NoError(b, k.Load(benchContext{}, &benchHost{}))
		b.ReportAllocs()
		for b.Loop() {
			payload, _ := wire.EncodeCommand("add", benchLine{SKU: "tea", Cents: 1})
			out := k.Handle(sharding.Incoming{Context: benchContext{}, Now: time.Unix(1, 0), Payload: payload})
			if _, err := decodeReply[int64](out.Reply); err != nil || out.Err != nil {
				b.Fatal(out.Err, err)
			}
		}
	})
}

// benchHost has no rows.
type benchHost struct {
	keeper.Table
	keeper.Defaults
}

func (*benchHost) Panicked(value any, _ []byte) { panic(value) }
