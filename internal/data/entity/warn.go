package entity

import (
	"time"

	"github.com/droverhq/drover/sharding"
)

// Nobody waits for what an entity does by itself, so the log alone can say that it fails. If a payment service is
// away, it fails for every order: one of them is named once a minute, for each effect or command.

// warnOfKind logs what the kind's types do not store.
func (r *Runtime) warnOfKind() {
	if k, ok := r.cfg.Kind.NewKeeper().(interface{ Warnings() []string }); ok {
		for _, text := range k.Warnings() {
			r.cfg.Logger.Warn(text, "type", r.cfg.Type)
		}
	}
}

// warn says what an entity has failed with; nil: nothing.
func (c *cell) warn(f *sharding.Failure) {
	if f == nil {
		return
	}
	what := f.What + " has failed, and is tried again"
	if f.Again == 0 {
		what = f.What + " was refused, and is not retried"
	}
	ok, hidden := c.shard.rt.warned.Pass(what + "|" + f.Name)
	if !ok {
		return
	}
	log := c.logger().With("name", f.Name)
	if f.To != "" {
		log = log.With("to", f.To)
	}
	if f.Again != 0 {
		log = log.With("again_in", f.Again)
	}
	log.Warn(what, "tries", f.Tries, "error", f.Err, "repeated", hidden)
}

func (c *cell) reportUndelivered(sends []sharding.Failure) {
	for _, f := range sends {
		if report := c.shard.rt.cfg.SendRefused; report != nil {
			report(c.id, f)
		}
	}
}

// ignores is how long an effect may go on after its context has ended before the log names it.
const ignores = 10 * time.Second

// watch names an effect that does not return, unless it is stopped before.
func (c *cell) watch(s sharding.Start) *time.Timer {
	return time.AfterFunc(s.Within+ignores, func() {
		what := "an effect ignores the cancellation of its context; it is retried only after it returns"
		if ok, hidden := c.shard.rt.warned.Pass(what + "|" + s.Effect); ok {
			c.logger().Warn(what, "name", s.Effect, "after", s.Within, "repeated", hidden)
		}
	})
}
