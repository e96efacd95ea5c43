package transport

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// pulse notices when the peer of a stream has vanished without a reset.
//
// In each interval both sides of a stream tell the other that they live, even if they have nothing else to say, and
// even while a handler blocks. Whoever listens and hears nothing for two whole intervals ends the stream: so within
// three intervals. One timer serves all streams, and there is none without streams.
type pulse struct {
	every time.Duration
	work  *sync.WaitGroup

	mu      sync.Mutex
	timer   *time.Timer
	streams map[*ear]*watched
	stopped bool
}

// watched is a stream that a pulse takes care of.
type watched struct {
	conn *conn
	beat func()
	busy atomic.Bool // beat runs
}

// ear knows whether something has been heard. Its owner says when it begins to listen, and when it has heard something.
type ear struct {
	steps atomic.Uint64 // odd while it listens

	last   uint64 // the pulse's own: steps at the last look
	misses int
}

func (e *ear) listens() { e.steps.Add(1) }
func (e *ear) heard()   { e.steps.Add(1) }

// deaf says that nothing was heard for two intervals.
func (e *ear) deaf() bool {
	now := e.steps.Load()
	if now != e.last || now%2 == 0 {
		e.last, e.misses = now, 0
		return false
	}
	e.misses++
	return e.misses >= 2
}

var errSilent = errors.New("the peer is not responding: it is down or unreachable")

// watch has beat called each interval, and ends the connection once ear is deaf; until stop.
func (p *pulse) watch(e *ear, c *conn, beat func()) (stop func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.streams[e] = &watched{conn: c, beat: beat}
	if len(p.streams) == 1 && !p.stopped {
		p.timer = time.AfterFunc(p.every, p.tick)
	}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if delete(p.streams, e); len(p.streams) == 0 && p.timer != nil {
			p.timer.Stop()
		}
	}
}

func (p *pulse) tick() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped || len(p.streams) == 0 {
		return
	}
	for e, s := range p.streams { // unordered: they have nothing to do with one another
		if e.deaf() {
			s.conn.abort(errSilent)
			continue
		}
		if !s.busy.Swap(true) { // a peer that does not read holds up its own alone
			p.work.Go(func() {
				defer s.busy.Store(false)
				s.beat()
			})
		}
	}
	p.timer.Reset(p.every)
}

func (p *pulse) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopped = true
	if p.timer != nil {
		p.timer.Stop()
	}
}
