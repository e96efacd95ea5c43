package entity

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// A handoff neither waits for the effects of a service nor cuts them short. As its last record, each entity stores a
// lease for every attempt that was sent. Such an attempt outlives its shard, and a goroutine relays its progress to the
// entity's next owner; see durable/handover.go. Attempts that still wait for a slot end with the shard.

const (
	versionOfHandover = protocol.VersionOfHealth
	renewEvery        = keeper.HandoverLease / 4
	reportPause       = 250 * time.Millisecond
)

// flight is an attempt that has been sent to the service.
type flight struct {
	ctx    context.Context
	cancel context.CancelFunc
	detach func() bool          // keeps the end of the shard from cancelling it
	ended  chan *sharding.Ended // nil unless it is handed over; keeping.mu guards the field
}

// flights are those of a type whose end has not been passed on yet.
type flights struct {
	mu     sync.Mutex
	all    map[*flight]struct{}
	paused bool
}

func (fs *flights) add(f *flight) bool {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if fs.paused {
		return false
	}
	if fs.all == nil {
		fs.all = map[*flight]struct{}{}
	}
	fs.all[f] = struct{}{}
	return true
}

func (fs *flights) remove(f *flight) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	delete(fs.all, f)
}

func (fs *flights) cancel() {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for f := range fs.all { // unordered: each is cancelled
		f.cancel()
	}
}

// StopEffects sends no more effects to the type's service, for good, and returns how many are still running.
func (r *Runtime) StopEffects() (running int) {
	r.flights.mu.Lock()
	defer r.flights.mu.Unlock()
	r.flights.paused = true
	return len(r.flights.all)
}

// flightContext returns the context of an attempt at a service's effect, and a function to call after the attempt.
// That does not cancel the context, because a call that has timed out stays open.
func (k *keeping) flightContext(number uint64) (_ context.Context, done func() bool) {
	s, f := k.cell.shard, &flight{}
	f.ctx, f.cancel = context.WithCancel(context.WithoutCancel(s.ctx))
	f.detach = context.AfterFunc(s.ctx, f.cancel)
	k.onCancel(number, f.cancel)
	return contract.WithGate(f.ctx, func() error {
		if !s.leaves() && k.addFlight(number, f) {
			return nil
		}
		<-f.ctx.Done() // an error before that would count as a failure of the effect
		return f.ctx.Err()
	}), f.detach
}

func (k *keeping) addFlight(number uint64, f *flight) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.handedOver || !k.cell.shard.rt.flights.add(f) {
		return false
	}
	if k.flights == nil {
		k.flights = map[uint64]*flight{}
	}
	k.flights[number] = f
	return true
}

// endFlight reports whether the end of an attempt goes to the entity's next owner; k.mu is held.
func (k *keeping) endFlight(ended *sharding.Ended) (relayed bool) {
	f := k.flights[ended.Number]
	if f == nil {
		return false
	}
	if delete(k.flights, ended.Number); f.ended == nil {
		k.cell.shard.rt.flights.remove(f)
		return false
	}
	f.ended <- ended
	return true
}

// handOver is an entity's last work before its shard leaves. It stores the results that have arrived, and the leases.
func (k *keeping) handOver(x *call) {
	defer k.endTurn()
	leases, run := k.EffectOptions(), k.Run()
	k.mu.Lock()
	k.handedOver = true
	for number, f := range k.flights { // unordered: effects have no order
		if leases {
			f.detach()
			f.ended = make(chan *sharding.Ended, 1)
			k.ended = append(k.ended, &sharding.Ended{Number: number, Err: keeper.HandedOver{Run: run}})
			go k.relay(f, keeper.Request{Op: keeper.Relay, Work: number, Progress: keeper.Progress{Run: run}})
		}
	}
	pending := len(k.ended) > 0
	k.mu.Unlock()
	if pending {
		k.warnOfRepeat(k.takeEnded(x))
	}
}

// relay renews the lease of an attempt, and then reports its end. The requests wait for the handoff, like any other.
func (k *keeping) relay(f *flight, r keeper.Request) {
	defer k.cell.shard.rt.flights.remove(f)
	defer f.cancel()
	for {
		select {
		case <-time.After(renewEvery):
			if errors.Is(k.report(f.ctx, r, renewEvery), errUnwanted) { // after another error, the next may arrive
				return
			}
		case ended := <-f.ended:
			switch refused, ok := errors.AsType[*sharding.EntityError](ended.Err); {
			case ok:
				r.Progress.Refused = &contract.Refusal{Code: refused.Code, Text: refused.Text}
			case ended.Err != nil:
				r.Progress.Error = ended.Err.Error()
				_, r.Progress.NotRun = errors.AsType[contract.NotRunError](ended.Err)
			case len(ended.Reply) == 0:
				r.Progress.Value = []byte("null")
			default:
				r.Progress.Value = ended.Reply[1:]
			}
			k.warnOfRepeat(k.report(f.ctx, r, keeper.HandoverLease))
			return
		}
	}
}

var errUnwanted = errors.New("the effect has been cancelled or finished")

// report sends a request to the entity until that has committed it, or the time is up.
func (k *keeping) report(ctx context.Context, r keeper.Request, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	cfg, payload := &k.cell.shard.rt.cfg, r.Payload()
	for ctx.Err() == nil {
		reply, err := cfg.System.AskEntity(ctx, cfg.Type, k.cell.id, payload)
		if err == nil && !bytes.HasSuffix(reply, []byte(keeper.Wanted)) {
			return errUnwanted
		}
		if err == nil || errors.Is(err, sharding.ErrBadMessage) {
			return err
		}
		select {
		case <-time.After(reportPause):
		case <-ctx.Done():
			return err
		}
	}
	return ctx.Err()
}

func (k *keeping) warnOfRepeat(err error) {
	const what = "an effect may run again, because its outcome was not stored during a handoff"
	if err == nil || errors.Is(err, errUnwanted) {
		return
	}
	if ok, hidden := k.cell.shard.rt.warned.Pass(what); ok {
		k.cell.logger().Warn(what, "error", err, "repeated", hidden)
	}
}
