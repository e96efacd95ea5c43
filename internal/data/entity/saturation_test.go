package entity

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/sharding/protocol"
)

func TestSaturationNeedsItsClusterVersion(t *testing.T) {
	m, version := newMetered(), uint8(protocol.VersionOfSaturation-1)
	m.setVersion(func() uint8 { return version })
	m.after(time.Second)
	assert.Empty(t, m.cfg.Pool.TakeSaturation())
	version++
	idle := NewPool()
	defer idle.Close()
	idle.workers.Resize(0, 0) // the cell stays queued
	m.group = idle.workers.NewGroup(m.cfg.Now, nil, nil)
	m.group.Submit(submission{Task: &cell{shard: &shard{rt: m.Runtime}}})
	m.after(time.Second)
	assert.EqualValues(t, 500_000, m.cfg.Pool.TakeSaturation()[0].Busy, "one of two seconds")
}
