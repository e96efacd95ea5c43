package region

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A renewal lists the shards anew only after a change. It never extends one that is gone or fenced.
func TestRenewalsShareTheirList(t *testing.T) {
	r, at, records := many(t)
	renew := func() []protocol.ShardEpoch {
		at = at.Add(time.Second)
		covered := session.Covered{Revision: sharding.Revision{Index: 1}, Until: math.MaxInt64}
		return r.Step(at, covered)[0].(ExtendLocal).Shards
	}
	first := renew()
	require.Same(t, &first[0], &renew()[0])

	records[0].Owner, records[0].Epoch = member("b"), 2
	r.Step(at, session.MapChanged{Revision: sharding.Revision{Index: 2}, Records: records[:1]})
	require.EqualValues(t, 1, renew()[0].Shard)

	records[1].State = protocol.Fenced
	r.Step(at, session.MapChanged{Revision: sharding.Revision{Index: 3}, Records: records[1:2]})
	require.EqualValues(t, 2, renew()[0].Shard)
}
