package deploy

import (
	"context"
	"maps"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/service/batcher"
	"github.com/droverhq/drover/sharding"
)

// historyMinutes is the length of a history, with the current minute.
const historyMinutes = 60

// minute counts from the Unix epoch, so that the histories of hosts line up as well as their clocks do.
type minute int64

func minuteOf(t time.Time) minute { return minute(t.Unix() / 60) }

// history has the counts of each minute, over all releases. Idle minutes are absent.
type history map[minute]batcher.Stats

// recordHistory adds what was counted since its last call to the current minute; mu is held.
func (h *Host) recordHistory() {
	now, total := minuteOf(h.m.Now()), h.batcher.Stats()
	// A minute is in the future after the clock was set back.
	maps.DeleteFunc(h.history, func(m minute, _ batcher.Stats) bool { return m <= now-historyMinutes || m > now })
	if total != h.recorded {
		h.history[now] = combine(h.history[now], combine(total, h.recorded, minus), plus)
		h.recorded = total
	}
}

func (m *Manager) serveHistory(_ context.Context, t sharding.TypeName) (history, error) {
	h, err := m.host(t)
	if err != nil {
		return nil, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.recordHistory()
	return maps.Clone(h.history), nil
}

// History returns the errors and the latency of a service in each minute of the last hour, on the hosts that reply.
func (m *Manager) History(ctx context.Context, t sharding.TypeName) (spec.ServiceHistoryView, error) {
	return measure(ctx, m, t, callHistory, m.historyView)
}

func (m *Manager) historyView(hosts []protocol.MemberRecord, replies []history, errs []error) spec.ServiceHistoryView {
	v := spec.ServiceHistoryView{Unmeasured: unmeasured(hosts, errs)}
	now := minuteOf(m.Now())
	for at := now - historyMinutes + 1; at <= now; at++ {
		var sum batcher.Stats
		for _, reply := range replies {
			sum = combine(sum, reply[at], plus)
		}
		start := time.Unix(int64(at)*60, 0).UTC().Format(time.RFC3339)
		v.Minutes = append(v.Minutes, spec.ServiceMinuteView{Time: start, ServiceStatsView: *statsView(sum)})
	}
	return v
}
