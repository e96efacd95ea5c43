package splitter

import (
	"context"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Task is the work that takes a switched split to its next state. Any owner may do it, and may do it again.
type Task struct {
	Step protocol.SplitStep // is reported once the work is done; its epoch is that of the shard that does it
	// Find returns the context of the shard's current generation and the work for it, or nil if the shard has left.
	Find    func() (generation context.Context, work func(context.Context) error)
	Advance func(protocol.SplitStep) // sends the step to the leader
	Failed  func(error)              // receives each error before the work is retried
}

// Reporter runs at most one task for each child. The zero value has none. One goroutine at a time may use it.
type Reporter struct {
	running map[sharding.ShardID]runningTask
}

type runningTask struct {
	step   protocol.SplitStep
	cancel context.CancelFunc
}

// Start replaces the task of a child, unless that has the same step.
func (r *Reporter) Start(t Task) {
	if old, ok := r.running[t.Step.Child]; ok && old.step.To == t.Step.To && old.step.Epoch == t.Step.Epoch {
		return
	}
	r.Cancel(t.Step.Child)
	ctx, cancel := context.WithCancel(context.Background())
	if r.running == nil {
		r.running = map[sharding.ShardID]runningTask{}
	}
	r.running[t.Step.Child] = runningTask{t.Step, cancel}
	go t.run(ctx)
}

// Cancel ends the task of a child, if it has one.
func (r *Reporter) Cancel(child sharding.ShardID) {
	if old, ok := r.running[child]; ok {
		old.cancel()
		delete(r.running, child)
	}
}

// run repeats the report until ctx ends or the shard has left. A shard that restarts does the work again.
func (t Task) run(ctx context.Context) {
	var done context.Context // the generation that has done the work
	for {
		generation, work := t.Find()
		if generation == nil {
			return
		}
		if generation != done {
			both, cancel := context.WithCancel(generation)
			stop := context.AfterFunc(ctx, cancel)
			if err := work(both); err == nil {
				done = generation
			} else if both.Err() == nil {
				t.Failed(err)
			}
			stop()
			cancel()
		}
		if generation == done {
			t.Advance(t.Step)
		}
		if wait.For(ctx, Tick) != nil {
			return
		}
	}
}
