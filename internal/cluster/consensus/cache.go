package consensus

import (
	"fmt"
	"sync"

	"github.com/hashicorp/raft"
)

// The limits of the cache. A leader reads each entry once for each other server, and a follower once to apply it. Each
// shard that moves has an entry, and a thousand move at once.
const (
	cachedEntries = 2048
	cachedBytes   = 16 << 20
)

// logCache keeps the newest entries of a log in memory. Raft's own cache has no limit in bytes.
type logCache struct {
	raft.LogStore

	mu      sync.RWMutex
	entries []*raft.Log // with consecutive indices
	bytes   int         // of their data
}

// IsMonotonic implements raft.MonotonicLogStore.
func (c *logCache) IsMonotonic() bool {
	log, tells := c.LogStore.(raft.MonotonicLogStore)
	return tells && log.IsMonotonic()
}

// GetLog implements raft.LogStore, as do the following.
func (c *logCache) GetLog(index uint64, log *raft.Log) error {
	cached := c.find(index)
	if cached == nil {
		return c.LogStore.GetLog(index, log)
	}
	*log = *cached
	return nil
}

// StoreLog is StoreLogs of one entry.
func (c *logCache) StoreLog(log *raft.Log) error { return c.StoreLogs([]*raft.Log{log}) }

// StoreLogs caches only what the log has taken.
func (c *logCache) StoreLogs(logs []*raft.Log) error {
	if err := c.LogStore.StoreLogs(logs); err != nil {
		return fmt.Errorf("append to the raft log: %w", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, log := range logs {
		if n := len(c.entries); n > 0 && c.entries[n-1].Index+1 != log.Index {
			c.entries, c.bytes = nil, 0
		}
		c.entries = append(c.entries, log)
		c.bytes += len(log.Data)
	}
	for len(c.entries) > cachedEntries || c.bytes > cachedBytes {
		c.bytes -= len(c.entries[0].Data)
		c.entries[0] = nil
		c.entries = c.entries[1:]
	}
	return nil
}

// DeleteRange empties the cache.
func (c *logCache) DeleteRange(from, to uint64) error {
	c.mu.Lock()
	c.entries, c.bytes = nil, 0
	c.mu.Unlock()
	return c.LogStore.DeleteRange(from, to)
}

func (c *logCache) find(index uint64) *raft.Log {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if len(c.entries) == 0 {
		return nil
	}
	first := c.entries[0].Index
	if index < first || index-first >= uint64(len(c.entries)) {
		return nil
	}
	return c.entries[index-first]
}
