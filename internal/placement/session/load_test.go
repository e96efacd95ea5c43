package session

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A new leader gets the last measurement and its predecessor's backup at once, and only once.
func TestANewLeaderIsToldTheLoad(t *testing.T) {
	s, now := New(Config{Self: member("self")}), sharding.Instant(1)
	renewal := func(after time.Duration, ev Event) *protocol.Renew {
		now = now.Add(after)
		for _, c := range s.Step(now, ev) {
			if c, ok := c.(SendLeader); ok {
				if r, ok := c.Message.(*protocol.Renew); ok {
					return r
				}
			}
		}
		return nil
	}
	order := func(d protocol.Directive) Event {
		return DirectiveReceived{From: member(fmt.Sprint("l", d.DirectiveTerm())), Coordinator: true, Message: d}
	}
	elected := func(term uint64) Event {
		return order(&protocol.RegisterAck{Term: term, ClusterID: cluster("c"), LeaseTTL: 3000})
	}
	load, backup := protocol.NodeLoad{}, &protocol.LoadBackup{}
	s.Step(now, LoadMeasured{Load: load})
	r := renewal(0, elected(1))
	require.Equal(t, &load, r.Load)
	s.Step(now, order(&protocol.LeaseAck{
		Term: 1, Seq: r.Seq, SentAt: r.SentAt, TTL: 3000, Active: protocol.Version, Backup: backup,
	}))
	r = renewal(time.Second, Ticked{})
	assert.True(t, r.Load == nil && r.Backup == nil)

	r = renewal(time.Second, elected(2))
	assert.Equal(t, &load, r.Load)
	assert.Same(t, backup, r.Backup)
	assert.Nil(t, renewal(time.Second, Ticked{}).Backup)
	assert.Nil(t, renewal(backupTTL, elected(3)).Backup, "it is out of date")
}
