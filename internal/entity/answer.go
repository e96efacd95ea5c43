package entity

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/entity/durablehost"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Later implements sharding.Context.
func (x *call) Later() func(any, error) {
	if x.over {
		return func(any, error) {}
	}
	if x.rare == nil {
		x.rare = &rare{}
	}
	if x.rare.later == nil {
		x.rare.later = &later{behavior: x.cell.behavior}
	}
	l := x.rare.later
	return func(reply any, err error) {
		l.mu.Lock()
		if l.called {
			l.mu.Unlock()
			return
		}
		l.called = true
		l.mu.Unlock()
		var b []byte
		if err == nil && (x.mode == protocol.Ask || x.result() != nil) {
			// on whose goroutine ever this is
			if x.cell.guard(func() { b, err = l.behavior.EncodeLater(x.payload, reply) }) {
				b, err = nil, errPanicked
			}
		}
		x.answer(b, err)
		x.payload = nil
		l.mu.Lock()
		l.answered = true
		left := l.left
		l.mu.Unlock()
		if left {
			x.cell.resume(waiting)
		}
	}
}

// detach leaves the cell to Later's function, unless that has answered already.
func (x *call) detach() (goOn bool) {
	l := x.rare.later
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.answered {
		return true
	}
	l.left = true
	x.cell.mu.Lock()
	if x.cell.state != dead {
		x.cell.state = waiting
	}
	x.cell.mu.Unlock()
	return false
}

// answer keeps the outcome for retries, and hands it to the region for an Ask. All that an entity says passes here,
// before its next message begins.
func (x *call) answer(reply []byte, err error) {
	if t := x.traced(); t != nil {
		t.handler.End(err)
	}
	result := x.result()
	if err == nil && result == nil && !x.IsAsk() {
		return
	}
	r := protocol.Reply{Payload: reply}
	if err != nil {
		r.Status, r.Payload = protocol.StatusFailed, []byte(err.Error())
		refused, coded := errors.AsType[*sharding.EntityError](err)
		unbegun := durablehost.IsNotStarted(err)
		badMessage := errors.Is(err, sharding.ErrBadMessage)
		// Coded errors and bad messages would fail on any node. Overload reaches strategies as delay.
		if !coded && !badMessage && !errors.Is(err, sharding.ErrOverloaded) && reason.Of(err) != reason.Overloaded {
			x.cell.shard.rt.activity.failures.Add(1)
		}
		switch {
		case badMessage:
			r.Status, r.Reason = protocol.StatusBadMessage, uint8(reason.Of(err))
			if cfg := &x.cell.shard.rt.cfg; cfg.Service == nil {
				r.Payload = fmt.Appendf(r.Payload, " (the entity is of the kind %s)", cfg.Kind.Name())
			}
			x.misfit(err)
		case unbegun:
			r.Status, r.Reason = protocol.StatusUnavailable, uint8(reason.Of(err))
			x.undone(err)
		case coded && refused.Code != "":
			r.Payload = protocol.AppendCode(r.Payload, refused.Code)
		}
	}
	if result != nil {
		x.cell.mu.Lock()
		x.cell.known.Complete(result, r)
		x.cell.mu.Unlock()
	}
	if x.cell.shard.storage == nil || r.Status == protocol.StatusUnavailable {
		x.send(r)
		return
	}
	x.cell.afterCommit(func(lost error) {
		if lost != nil {
			x.cell.shard.rt.activity.failures.Add(1)
			r = protocol.Reply{Status: protocol.StatusUnknown, Payload: []byte(lost.Error())}
			r.Reason = uint8(reason.Of(lost))
		}
		x.send(r)
	})
}

// undone reports a Tell that came to nothing since the entity's state could not be read or written.
func (x *call) undone(err error) {
	if x.mode == protocol.Tell {
		x.cell.shard.rt.cfg.NotStarted(x.deliver(), err)
	}
}

// misfit reports a Tell that the entity did not understand: nobody else would hear of it. Of the message no more is
// told than the name of a field.
func (x *call) misfit(err error) {
	if x.IsAsk() {
		return
	}
	why := DeadBadMessage
	if e, ok := errors.AsType[*sharding.MisfitError](err); ok && e.Field != "" {
		why += ": " + strconv.Quote(e.Field) + " does not fit"
	}
	x.cell.shard.rt.cfg.Misfit(x.deliver(), why)
}

// send hands a reply to the region, for an Ask.
func (x *call) send(r protocol.Reply) {
	if !x.IsAsk() {
		return
	}
	r.Ask = x.ask
	s := x.cell.shard
	s.rt.cfg.Reply(s.id, s.epoch, *x.sender, r)
}
