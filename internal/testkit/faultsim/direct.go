package faultsim

import (
	"math/bits"
	"strings"
	"unsafe"

	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/protocol"
)

// direct reports whether messages enter regions as they do in a node: by Submit, Arrive and Answer, which borrow their
// arguments. It holds for half of the seeds, whatever their remainder by the numbers that select other variants.
func (w *world) direct() bool { return (bits.OnesCount64(w.opts.Seed)%2 == 0) != w.opts.otherEntry }

// stepRegion gives the region an event, and returns commands that may be kept. After a direct call it overwrites all
// that the data plane would reuse, so a region that has kept any of it loses or corrupts a message.
func (h *host) stepRegion(ev region.Event) []region.Command {
	now := h.p.now()
	if !h.p.w.direct() {
		return h.region.Step(now, ev)
	}
	var commands []region.Command
	switch ev := ev.(type) {
	case region.Submitted:
		commands = h.keep(h.region.Submit(now, &ev, h.out[:0]))
		ev = region.Submitted{}
	case region.EffectReady:
		commands = h.keep(h.region.Answer(now, &ev, h.out[:0]))
		ev = region.EffectReady{}
	case region.Arrived:
		d, frame := *ev.Deliver, []byte(ev.Deliver.Entity)
		d.Entity = unsafe.String(unsafe.SliceData(frame), len(frame))
		commands = h.keep(h.region.Arrive(now, ev.From, &d, h.out[:0]))
		d = protocol.Deliver{}
		clear(frame)
	default:
		commands = h.region.Step(now, ev)
	}
	return commands
}

// keep copies the commands of a direct call, as their consumers in a node do, and takes their slice for the next call.
func (h *host) keep(commands []region.Command) []region.Command {
	kept := make([]region.Command, len(commands))
	for i, c := range commands {
		switch c := c.(type) {
		case *region.Transmit:
			kept[i] = &region.Transmit{To: c.To, Message: cloneFrame(c.Message)}
		case *region.DeliverLocal:
			kept[i] = &region.DeliverLocal{Shard: c.Shard, Epoch: c.Epoch, Deliver: cloneDeliver(c.Deliver)}
		case region.DeadLetter:
			kept[i] = region.DeadLetter{Deliver: cloneDeliver(c.Deliver), Reason: c.Reason}
		default:
			kept[i] = c
		}
	}
	clear(commands)
	h.out = commands
	return kept
}

func cloneFrame(m protocol.Message) protocol.Message {
	switch m := m.(type) {
	case *protocol.Deliver:
		return cloneDeliver(m)
	case *protocol.Reply:
		return new(*m)
	}
	return m
}

func cloneDeliver(d *protocol.Deliver) *protocol.Deliver {
	clone := *d
	clone.Entity = strings.Clone(d.Entity)
	return &clone
}
