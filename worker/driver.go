package worker

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/internal/worker/holder"
	"github.com/droverhq/drover/sharding"
)

func init() { holder.Drive = func(worker any) holder.Driver { return newDriver(worker.(*Worker)) } }

// driver implements [holder.Driver].
type driver struct {
	worker  *Worker
	end     context.CancelFunc
	now     atomic.Int64
	pending *holder.Send // the call that awaits its reply; guarded by worker.mu
}

func newDriver(w *Worker) *driver {
	d := &driver{worker: w}
	w.life, d.end = context.WithCancel(context.Background())
	w.driver, w.timer = d, time.NewTimer(0) // nothing reads it
	w.now = func() sharding.Instant { return sharding.Instant(d.now.Load()) }
	return d
}

// intercept reports whether a command is a request, which is then not sent. A wait is never answered.
func (d *driver) intercept(command holder.Command) bool {
	switch c := command.(type) {
	case holder.Send:
		d.worker.addLoad(&c.Call, c.Running)
		d.pending = &c
	case holder.Wait:
	default:
		return false
	}
	return true
}

// tick moves the clock to the holder's next deadline. It requires worker.mu.
func (d *driver) tick() {
	d.now.Store(max(d.now.Load(), int64(d.worker.holder.Next())))
	d.worker.stepLocked(holder.Tick{})
}

func (d *driver) Exchange(answer func(workerapi.Call) workerapi.Reply) {
	d.worker.mu.Lock()
	defer d.worker.mu.Unlock()
	for d.pending == nil {
		d.tick()
	}
	send := d.pending
	d.pending = nil
	d.worker.stepLocked(holder.Replied{Seq: send.Seq, Reply: answer(send.Call)})
}

func (d *driver) Disconnect(duration time.Duration) {
	d.worker.mu.Lock()
	defer d.worker.mu.Unlock()
	for end := d.worker.now().Add(duration); d.worker.now() < end; {
		d.tick()
	}
	d.pending = nil
}

func (d *driver) Close() { d.end() }
