package admin

import (
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/sharding"
)

// openBatch has handled the messages of a batch, and keeps what the data plane needs for a reply that is still due.
type openBatch struct {
	Entities
	deliver dataplane.Deliver
}

func (b *openBatch) AskBatch(
	_ sharding.TypeName, _ []dataplane.Request, _ time.Duration, deliver dataplane.Deliver,
) (func(), error) {
	b.deliver = deliver
	return func() {}, nil
}

func TestOpenBatchDoesNotKeepHandledMessages(t *testing.T) {
	plane, payload := &openBatch{}, make([]byte, 4096)
	kept := weak.Make(&payload[0])
	_, err := (&entityAPI{entities: plane}).AskBatch("t", []httpapi.Message{{Entity: "e", Payload: payload}},
		time.Minute, func(int, []byte, func() error) {})
	require.NoError(t, err)
	runtime.GC()
	assert.True(t, kept.Value() == nil, "the payload is still in memory")
	runtime.KeepAlive(plane)
}
