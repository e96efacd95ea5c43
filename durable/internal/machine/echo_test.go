package machine_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/internal/idempotency"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

type orderLine struct {
	Product string  `json:"product"`
	Price   float64 `json:"price"`
	Comment string  `json:"comment"`
}

type numbered struct {
	N     int         `json:"n"`
	Lines []orderLine `json:"lines"`
}

// orderLines returns about 4 kB, whose keys are not sorted.
func orderLines(seed int) (lines []orderLine) {
	for i := range 60 {
		lines = append(lines, orderLine{fmt.Sprint("product ", seed*7919+i), float64(seed+i) / 4, "say \"é\"\n"})
	}
	return lines
}

func echoKind() sharding.Kind {
	return durable.New("t", durable.Options[tallyState]{},
		durable.On(durable.Command[tallyState, []orderLine, numbered]{Name: "set"},
			func(s *tallyState, _ *durable.Turn, lines []orderLine) (numbered, error) {
				s.N++
				return numbered{s.N, lines}, nil
			}))
}

func recordBytes(out sharding.Outcome) (n int) {
	for _, r := range out.Rows {
		if r.Key[0] == rows.KeyIdempotency {
			n += len(r.Value)
		}
	}
	return n
}

// A reply that repeats its request takes little space, and a retry gets the same bytes however it spells the request.
func TestStoredReplyRefersToItsRequest(t *testing.T) {
	text, err := json.Marshal(orderLines(1))
	require.NoError(t, err)
	var value any
	require.NoError(t, json.Unmarshal(text, &value))
	sorted, err := json.MarshalIndent(value, "", "  ")
	require.NoError(t, err)
	respelt := bytes.ReplaceAll(bytes.ReplaceAll(sorted, []byte("é"), []byte(`\u00e9`)), []byte(".5,"), []byte(".50,"))
	binary, err := wire.EncodeCommand("set", orderLines(1))
	require.NoError(t, err)
	other, err := json.Marshal(orderLines(2))
	require.NoError(t, err)

	compiled := func() *dataRig { return &dataRig{t: t, kind: echoKind()} }
	service := newServiceRig(t)
	service.service.echoes = true
	for name, c := range map[string]struct {
		rig          *dataRig
		first, retry []byte
	}{
		"JSON":    {compiled(), wire.JSONCommand("set", text), wire.JSONCommand("set", respelt)},
		"binary":  {compiled(), binary, binary},
		"service": {service, wire.JSONCommand("set", text), wire.JSONCommand("set", respelt)},
	} {
		t.Run(name, func(t *testing.T) {
			r := c.rig
			r.seq = 1
			first := r.handle(c.first)
			require.NoError(t, first.Err)
			assert.Less(t, recordBytes(first), len(first.Reply)/10)
			for _, payload := range [][]byte{c.first, c.retry} {
				assert.Equal(t, sharding.Outcome{Reply: first.Reply}, r.handle(payload))
			}
			assert.ErrorIs(t, r.handle(wire.JSONCommand("set", other)).Err, sharding.ErrBadMessage)

			r.data(keeper.DataRequest{Op: keeper.Purge})
			assert.Equal(t, keeper.CodePurged, codeOf(r.handle(c.first).Err))
			row, _ := r.Row(idempotency.Key(sharding.Incarnation{}, 1))
			var purged idempotency.Record
			require.NoError(t, rows.Decoder.Unmarshal(row, &purged))
			assert.Empty(t, append(purged.Echo, purged.Order...))
		})
	}
}
