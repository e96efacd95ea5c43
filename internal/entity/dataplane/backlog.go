package dataplane

import (
	"errors"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// backlog holds replies for which the send queue to their node is full. Two or three large replies fill that queue,
// and their messages have been handled, so they are retried rather than dropped. The region has already released them:
// the wait is like a delay in the network. Each node with a backlog has a goroutine that sends it in order.
type backlog struct {
	mu       sync.Mutex
	queues   map[sharding.Member][]delayedReply
	bytes    int64
	maxBytes int64
}

type delayedReply struct {
	reply    protocol.Reply
	deadline time.Time
}

const (
	minBacklog    = 64 << 20 // bytes, unless an eighth of the memory limit is more
	replyOverhead = 128      // bytes of a delayedReply
	backlogRetry  = 2 * time.Millisecond
)

func (d delayedReply) size() int64 { return int64(len(d.reply.Payload)) + replyOverhead }

// isQueueFull reports whether a Sender has refused a frame only because too many are queued.
func isQueueFull(err error) bool {
	var full interface{ QueueFull() }
	return errors.As(err, &full)
}

// replyFailed retries a reply that could not be sent, or reports it as lost.
func (p *Plane) replyFailed(to sharding.Member, r protocol.Reply, cause error) {
	if !isQueueFull(cause) || !p.delay(to, r) {
		p.replyLost(to, r, cause)
	}
}

// delay adds a reply to the backlog, unless that is full. Its callers include entity workers, which outlive Close.
func (p *Plane) delay(to sharding.Member, r protocol.Reply) bool {
	b, d := &p.backlog, delayedReply{r, time.Now().Add(DefaultAskTimeout)}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.bytes+d.size() > b.maxBytes || p.ctx.Err() != nil {
		return false
	}
	b.bytes += d.size()
	if b.queues[to] = append(b.queues[to], d); len(b.queues[to]) == 1 {
		p.wg.Go(func() { p.sendBacklog(to, d) })
	}
	return true
}

// sendBacklog sends the backlog of a node, which begins with d, until it is empty.
func (p *Plane) sendBacklog(to sharding.Member, d delayedReply) {
	for more := true; more && p.ctx.Err() == nil; d, more = p.backlog.next(to) {
		if err := p.resend(to, d); err != nil {
			p.replyLost(to, d.reply, err)
		}
	}
}

func (p *Plane) resend(to sharding.Member, d delayedReply) error {
	frame, err := protocol.AppendFrameUnder(p.version(), nil, &d.reply)
	if err != nil {
		return err
	}
	for {
		if err := p.cfg.Sender.SendData(to, frame); !isQueueFull(err) || time.Now().After(d.deadline) {
			return err
		}
		select {
		case <-time.After(backlogRetry):
		case <-p.ctx.Done():
			return errStopping
		}
	}
}

// next removes the first reply of a node and returns the one behind it.
func (b *backlog) next(to sharding.Member) (d delayedReply, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	q := b.queues[to]
	b.bytes -= q[0].size()
	if q[0] = (delayedReply{}); len(q) == 1 {
		delete(b.queues, to)
		return d, false
	}
	b.queues[to] = q[1:]
	return q[1], true
}
