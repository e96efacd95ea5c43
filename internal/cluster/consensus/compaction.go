package consensus

import (
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/droverhq/drover/internal/base/wait"
)

// Raft takes a snapshot after a number of entries, and keeps a number of entries behind it. An entry may have a
// megabyte, so that alone bounds neither the disk, nor the memory in which a start replays the log. The compactor
// therefore takes a snapshot after a number of bytes too, and keeps only so many bytes behind it. Together they are
// less than a file of the log, so the log occupies at most two files.
const (
	compactAfterBytes = 32 << 20
	trailingBytes     = 16 << 20
)

// compaction tells the compactor when it is due.
type compaction struct {
	applied atomic.Int64  // bytes of the entries that were applied since the start, or the last compaction
	due     chan struct{} // has room for one signal
}

// count records an applied entry.
func (c *compaction) count(entry *raft.Log) {
	if c.applied.Add(int64(len(entry.Data))) < compactAfterBytes {
		return
	}
	select {
	case c.due <- struct{}{}:
	default:
	}
}

// compact is the compactor goroutine.
func (p *Plane) compact() {
	for {
		select {
		case <-p.ctx.Done():
			return
		case <-p.compaction.due:
		}
		applied := p.compaction.applied.Load()
		if applied < compactAfterBytes { // the signal came during the last compaction
			continue
		}
		usual := p.raft.ReloadableConfig().TrailingLogs
		p.setTrailingEntries(p.countTrailingEntries(usual))
		err := awaitFuture(p.ctx, p.raft.Snapshot())
		p.setTrailingEntries(usual)
		if err == nil {
			p.compaction.applied.Add(-applied)
		} else { // Raft has logged it, and a later entry causes the next attempt
			_ = wait.For(p.ctx, p.raft.ReloadableConfig().SnapshotInterval)
		}
	}
}

// countTrailingEntries returns how many of the newest entries reach trailingBytes, from 1 to most.
func (p *Plane) countTrailingEntries(most uint64) uint64 {
	last := p.raft.LastIndex()
	count, size := uint64(0), 0
	for count < min(most, last) && size < trailingBytes {
		var entry raft.Log
		if p.log.WAL.GetLog(last-count, &entry) != nil { // the log begins here
			break
		}
		count++
		size += len(entry.Data)
	}
	return max(count, 1)
}

func (p *Plane) setTrailingEntries(count uint64) {
	p.election.mu.Lock()
	defer p.election.mu.Unlock()
	c := p.raft.ReloadableConfig()
	c.TrailingLogs = count
	_ = p.raft.ReloadConfig(c) // every count is valid
}
