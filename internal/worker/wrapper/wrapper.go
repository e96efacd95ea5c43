// Package wrapper is "drover worker run": a worker whose shards are run by other programs.
//
// Package worker holds the shards, and package supervisor runs the programs in another process. Each program has a
// deadline, which follows the lease of its shards. So it ends before that lease does, whatever happens to this process.
package wrapper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/worker/holder"
	"github.com/droverhq/drover/internal/worker/supervisor"
	"github.com/droverhq/drover/worker"
)

// signalSkew is how long after a program the wrapper may notice a signal that both have got.
const signalSkew = 250 * time.Millisecond

// prepareGrace is the time from SIGTERM to SIGKILL for a prepare command.
const prepareGrace = 3 * time.Second

// Config describes a wrapper.
type Config struct {
	Worker     worker.Config // without callbacks, and with a Logger
	Program    []string      // a path and its arguments
	Hook       bool          // the program gets the whole set, and exits
	Health     string        // a shell command, or empty
	Load       string        // likewise
	Prepare    string        // likewise
	Supervisor []string      // a command that calls supervisor.Serve
}

type wrapper struct {
	Config
	leave      <-chan struct{} // closed when the worker is told to stop
	abort      context.Context // ends when it is to stop without a handoff
	log        *slog.Logger
	warnings   logging.Limiter
	supervisor *supervisor.Client

	mu     sync.Mutex
	shards map[*worker.Shard]struct{} // those that a program works on
}

// Run works until leave ends, and then hands off its shards. The end of abort stops them without a handoff.
func Run(leave, abort context.Context, c Config) (err error) {
	w := &wrapper{Config: c, leave: leave.Done(), abort: abort, shards: map[*worker.Shard]struct{}{}}
	w.log = c.Worker.Logger.With("type", c.Worker.Type, "worker", c.Worker.Name)
	w.warnings.Every = 10 * time.Second
	hook := &hook{wrapper: w, changes: make(chan change)}
	hook.setStale(c.Hook)
	if c.Hook {
		c.Worker.OnChange = hook.onChange
	} else {
		c.Worker.Handle, c.Worker.Prepare = w.runChild, c.Prepare != ""
	}
	if c.Hook || c.Health != "" {
		c.Worker.Health = func(context.Context) error {
			return cmp.Or(hook.health(), w.retryIfStopping(w.checkHealth))
		}
	}
	member, err := worker.New(c.Worker)
	if err != nil {
		return err
	}
	if w.supervisor, err = supervisor.Start(c.Supervisor); err != nil {
		return err
	}
	life, end := context.WithCancel(abort)
	defer end()
	if c.Hook {
		go hook.loop(life)
	}
	if c.Load != "" {
		go w.reportLoad(life, member)
	}
	left := make(chan error, 1)
	go func() { left <- member.Run(leave) }()
	select {
	case err = <-left:
	case <-abort.Done():
		err = errors.New("stopped without a handoff")
	case <-w.supervisor.Ended(): // no shard is acknowledged, so they move when the lease has expired
		err = supervisor.ErrEnded
		if c.Hook {
			err = errors.Join(err, hook.withdraw())
		}
	}
	return errors.Join(err, w.supervisor.Close())
}

// lease is the last lease of a shard. It stays after the shard is lost, which the cluster honours.
type lease struct {
	shard *worker.Shard
	holder.Lease
}

// renew follows the shard's lease, and returns the times of a program that works on it. SIGTERM comes after 85 % of the
// lease, and SIGKILL after 95 %.
func (l *lease) renew() supervisor.Times {
	if current, held := holder.LeaseOf(l.shard); held {
		l.Lease = current
	}
	return supervisor.Times{Term: l.Until.Add(-3 * l.Length / 20), Kill: l.Until.Add(-l.Length / 20)}
}

// pollInterval returns how often renew must be called.
func (l *lease) pollInterval() time.Duration { return max(l.Length/40, 25*time.Millisecond) }

func (w *wrapper) env(shards uint32) []string {
	return []string{
		"DROVER_TYPE=" + string(w.Worker.Type), "DROVER_WORKER=" + w.Worker.Name, fmt.Sprint("DROVER_SHARDS=", shards),
	}
}

// track notes whether a program works on some shards.
func (w *wrapper) track(working bool, shards ...*worker.Shard) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range shards {
		if working {
			w.shards[s] = struct{}{}
		} else {
			delete(w.shards, s)
		}
	}
}

// prepare runs the prepare command, and then takes the shard. The command holds nothing, so no lease limits it.
func (w *wrapper) prepare(ctx context.Context, shard *worker.Shard, env []string) error {
	job := w.supervisor.Run(supervisor.Program{Command: []string{"/bin/sh", "-c", w.Prepare}, Env: env},
		supervisor.Times{Term: holder.Never, Kill: holder.Never})
	select {
	case result := <-job.Done:
		if result.Failure == "" {
			return shard.Take(ctx)
		}
		stopping := w.awaitStop()
		if !stopping {
			return fmt.Errorf("the prepare command has failed: %s", result.Failure)
		}
		<-ctx.Done() // the signal may have ended it, so that is no failure
		return ctx.Err()
	case <-ctx.Done():
		job.Set(supervisor.Times{Kill: sys.Now().Add(prepareGrace)})
		<-job.Done
		return ctx.Err()
	}
}

// runChild runs the program for one shard. It returns only when all of its processes have ended.
func (w *wrapper) runChild(ctx context.Context, shard *worker.Shard) error {
	env := append(w.env(holder.StartOf(shard).Shards), fmt.Sprint("DROVER_SHARD=", shard.ID()))
	if holder.StartOf(shard).Name != "" { // otherwise DROVER_NAME may be the name of a node
		env = append(env, "DROVER_NAME="+shard.Name(), "DROVER_DATA="+string(shard.Data()))
	}
	if w.Prepare != "" {
		err := w.prepare(ctx, shard, env)
		if err != nil {
			return err
		}
		shard.Ready()
	}
	w.track(true, shard)
	defer w.track(false, shard)
	l := lease{shard: shard}
	times := l.renew()
	env = append(env, fmt.Sprint("DROVER_EPOCH=", shard.Epoch()))
	job := w.supervisor.Run(supervisor.Program{Command: w.Program, Env: env}, times)
	for stop := ctx.Done(); ; {
		select {
		case result := <-job.Done:
			switch {
			case w.abort.Err() != nil: // Run has ended the program, and says so
			case result.Due && ctx.Err() == nil:
				w.warn("the programs are stopped until the lease is renewed", shard)
			case result.Failure != "" && ctx.Err() == nil:
				stopping := w.awaitStop()
				if stopping {
					w.warn("a program has ended before its handoff: stop only this command, as with KillMode=mixed",
						shard)
					return nil
				}
				return errors.New(result.Failure)
			case ctx.Err() == nil:
				w.warn("a program has exited with 0, and is started again", shard)
			}
			return nil
		case <-stop:
			stop = nil
		case <-time.After(l.pollInterval()):
		}
		times = l.renew()
		if ctx.Err() != nil {
			times.Term = 0
		}
		job.Set(times)
	}
}

// awaitStop reports whether the worker is told to stop, now or within signalSkew. A service manager may signal the
// programs too, as systemd does by default, so their end is then no failure.
func (w *wrapper) awaitStop() bool {
	select {
	case <-w.leave:
		return true
	case <-time.After(signalSkew):
		return false
	}
}

// retryIfStopping runs a command, and once more if the signal that stops the worker may have ended it.
func (w *wrapper) retryIfStopping(run func() error) error {
	err := run()
	if err == nil {
		return nil
	}
	stopping := w.awaitStop()
	if stopping {
		return run()
	}
	return err
}

// warn logs what may happen to all shards at once.
func (w *wrapper) warn(message string, shard *worker.Shard) {
	if ok, hidden := w.warnings.Pass(message); ok {
		w.log.Warn(message, "shard", shard.Name(), "hidden", hidden)
	}
}

// within returns the times of a command that is killed after a timeout.
func within(timeout time.Duration) supervisor.Times {
	end := sys.Now().Add(timeout)
	return supervisor.Times{Term: end, Kill: end}
}
