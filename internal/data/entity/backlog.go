package entity

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/sharding/protocol"
)

// A handoff cannot forward the tells that a child has inherited (stop.go), so a split keeps them few. Before the pause,
// each departing entity with waiting tells must start as many messages within backlogWindow as it still has queued.
// An entity under steady load does so even if its mailbox is never empty.

const (
	backlogWindow = 2 * time.Second
	backlogPoll   = 10 * time.Millisecond
	// burstSize is the number of queued messages above which a paused entity resumes, and is measured again.
	burstSize = 64
	// maxBursts bounds such retries, because a busy entity collects that many messages during every pause.
	maxBursts = 2
)

// queueSample is the state of a cell's queue at one moment.
type queueSample struct {
	cell    *cell
	queued  int    // messages that have not started; 0 if the entity has no tell
	started uint32 // wraps around
}

func (c *cell) sampleQueue() queueSample {
	c.mu.Lock()
	defer c.mu.Unlock()
	queued := c.pending()
	sample := queueSample{cell: c, started: c.pushed - uint32(queued)}
	if c.hasTell(false) {
		sample.queued = queued
	}
	return sample
}

// keepsUp reports whether the entity has started about as many messages since the sample as it has queued now.
func (s queueSample) keepsUp() bool {
	now := s.cell.sampleQueue()
	return now.queued <= int(now.started-s.started)+1
}

// awaitBacklogs returns once no departing entity has a backlog of tells, or the attempt has ended.
func (a *departure) awaitBacklogs(ctx context.Context) error {
	for {
		var behind []queueSample
		for _, c := range a.departingCells() {
			if s := c.sampleQueue(); s.queued > 1 {
				behind = append(behind, s)
			}
		}
		for until := time.Now().Add(backlogWindow); len(behind) > 0 && time.Now().Before(until); {
			if err := sleep(ctx, backlogPoll); err != nil {
				return err
			}
			behind = slices.DeleteFunc(behind, queueSample.keepsUp)
		}
		if len(behind) == 0 {
			return nil
		}
		a.bursts = 0
		a.backlogged.Store(true)
		a.reportBacklog(slices.MaxFunc(behind, func(x, y queueSample) int { return x.queued - y.queued }).cell)
	}
}

// retriesAfterBurst reports whether a pause should end, because tells have piled up since awaitBacklogs.
func (a *departure) retriesAfterBurst(cells []*cell) bool {
	if a.bursts == maxBursts || !slices.ContainsFunc(cells, (*cell).hasBurst) {
		return false
	}
	a.bursts++
	return true
}

func (c *cell) hasBurst() bool { return c.sampleQueue().queued > burstSize }

func (a *departure) reportBacklog(c *cell) {
	queued := c.sampleQueue().queued
	a.reportDelay(c, fmt.Sprintf("entity %.100q has a backlog of %d messages", c.id, queued),
		"a backlog of tells delays a split", "messages", queued)
}

// reportDelay tells the leader why an entity delays the split, and logs a warning.
func (a *departure) reportDelay(c *cell, why, warning string, attrs ...any) {
	a.rt.cfg.Advance(protocol.SplitStep{Child: a.child.ID, Epoch: a.epoch, To: protocol.SplitFilling, Why: why})
	if ok, hidden := a.rt.warned.Pass(warning); ok {
		c.logger().Warn(warning, append(attrs, "repeated", hidden)...)
	}
}
