package gossip

import (
	"bytes"
	"io"
	"sync"
	"time"
)

const (
	// undecryptable is memberlist's error for a message in another key. It reports that only in its log.
	undecryptable = "no installed keys could decrypt"

	mismatchWindow   = 2 * time.Minute // longer than the pause between attempts to reach a failed member
	mismatchMessages = 3               // fewer may be stray packets, or lost while keys are replaced
)

// mismatches passes memberlist's log on, and counts the messages that no key decrypts.
type mismatches struct {
	log io.Writer

	mu    sync.Mutex
	count int
	last  time.Time
}

// Write implements io.Writer for one line.
func (m *mismatches) Write(line []byte) (int, error) {
	if bytes.Contains(bytes.ToLower(line), []byte(undecryptable)) {
		m.mu.Lock()
		if time.Since(m.last) > mismatchWindow {
			m.count = 0
		}
		m.count, m.last = m.count+1, time.Now()
		m.mu.Unlock()
	}
	return m.log.Write(line)
}

func (m *mismatches) warnings() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.count < mismatchMessages || time.Since(m.last) > mismatchWindow {
		return nil
	}
	return []string{"this node could not decrypt gossip in the last two minutes, so another node uses a different " +
		"key: compare drover_gossip_key_primary on all nodes, and correct gossip.keys or gossip.keys_file"}
}

// Warnings reports recent gossip in a key that this node does not have.
func (c *Cluster) Warnings() []string { return c.mismatches.warnings() }
