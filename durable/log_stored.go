package durable

import (
	"bytes"
	"time"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

var _ keeper.LogReader = (*entity)(nil)

// ReadLog implements keeper.LogReader. It loads only the two rows that describe the log.
func (e *entity) ReadLog(host keeper.Host, now time.Time, payload []byte) ([]byte, error) {
	*e = *newEntity(e.kind, host, nil)
	e.ownRecords().filter.disable()
	for _, key := range [][]byte{{rowMeta}, {rowLog}} { // in this order, in case the first append comes between
		rows, err := host.Rows(key, 1)
		if err == nil && len(rows) > 0 && bytes.Equal(rows[0].Key, key) {
			err = e.decodeRow(rows[0])
		}
		if err != nil {
			return nil, err
		}
	}
	e.meta.Now = max(e.meta.Now, now.UnixNano())
	var out output
	e.serveLog(&sharding.Incoming{Payload: payload}, &out)
	return out.Reply, out.Err
}
