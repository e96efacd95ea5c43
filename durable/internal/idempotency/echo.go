package idempotency

import (
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/delta"
	"github.com/droverhq/drover/internal/encoding/jsonscan"
	"github.com/droverhq/drover/sharding"
)

// A reply often repeats its request, as that to a put does. A retry brings the request again, so the record needs only
// an echo: the delta from the request to the reply. A retry may spell JSON differently, so there the delta starts from
// the normal form, and the record has the order of the members. Any other payload is repeated byte for byte.

// echoLink is the Link of a record with an echo. It names no row, so that an older release, which knows no echo,
// reports errBrokenReply instead of replying with nothing.
const echoLink = "\x00"

// EchoRequest replaces a large reply with an echo, if that takes at most a quarter of the bytes.
func (r *Record) EchoRequest(payload []byte) {
	limit := len(r.Reply) / 4
	if len(r.Reply) < rows.MinDeltaBytes || len(payload) < len(r.Reply)-limit {
		return
	}
	base, order := payload, []byte(nil)
	if keeper.HasFormat(payload, sharding.FormatJSON) {
		base, order = jsonscan.Normalize(payload[1:])
	}
	if base == nil {
		return
	}
	if echo := delta.Diff(base, r.Reply, limit-len(order)); echo != nil {
		r.Reply, r.Link, r.Echo, r.Order = nil, []byte(echoLink), echo, order
	}
}

// echoedReply rebuilds the reply from the payload of a retry. The delta has a checksum, so it returns no other reply.
func (r *Record) echoedReply(payload []byte) ([]byte, error) {
	base := payload
	if keeper.HasFormat(payload, sharding.FormatJSON) {
		base = jsonscan.Reorder(payload[1:], r.Order)
	}
	reply, err := delta.Apply(nil, base, [][]byte{r.Echo})
	if err != nil {
		return nil, errBrokenReply
	}
	return reply, nil
}
