package entity

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestQueuedCellCountsAsBusy(t *testing.T) {
	m := newMetered()
	m.after(time.Second)
	assert.Zero(t, m.cfg.Pool.TakeSaturation()[0].Busy)
	idle := NewPool()
	defer idle.Close()
	idle.workers.Resize(0, 0) // the cell stays queued
	m.group = idle.workers.NewGroup(m.cfg.Now, nil, nil)
	m.group.Submit(submission{Task: &cell{shard: &shard{rt: m.Runtime}}})
	m.after(time.Second)
	assert.EqualValues(t, 500_000, m.cfg.Pool.TakeSaturation()[0].Busy, "one of two seconds")
}
