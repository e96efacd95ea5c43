package backup

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/droverhq/drover/sharding"
)

// A cursor keeps a snapshot of its store alive. So there are few, and one that nobody asks ends by itself.
const (
	maxCursors = 4 * pagesAtOnce
	cursorIdle = 5 * time.Minute
)

var errNoCursor = errors.New("its node has stopped reading it")

// cursors are the cuts that are being read on this node.
type cursors struct {
	mu   sync.Mutex
	open map[sharding.Incarnation]*cursor // nil once they are closed
}

// cursor reads one page ahead.
type cursor struct {
	pages  chan Page // the goroutine that reads closes it, once it has set err
	err    error
	cancel context.CancelFunc
	idle   *time.Timer
}

func (cs *cursors) begin(id sharding.Incarnation, read func(context.Context, func(Page) error) error) error {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	switch {
	case cs.open == nil || cs.open[id] != nil:
		return errNoCursor
	case len(cs.open) == maxCursors:
		return errors.New("its node serves too many backups at a time")
	}
	ctx, cancel := context.WithCancel(context.Background())
	c := &cursor{pages: make(chan Page), cancel: cancel, idle: time.AfterFunc(cursorIdle, func() { cs.end(id) })}
	cs.open[id] = c
	go func() {
		defer close(c.pages)
		c.err = read(ctx, func(p Page) error {
			select {
			case c.pages <- p:
				return nil
			case <-ctx.Done():
				return errNoCursor
			}
		})
		if c.err == nil {
			c.err = errNoCursor
		}
	}()
	return nil
}

// next gives a page. The cursor ends with any error.
func (cs *cursors) next(ctx context.Context, id sharding.Incarnation) (p Page, err error) {
	cs.mu.Lock()
	c := cs.open[id]
	cs.mu.Unlock()
	if c == nil {
		return p, errNoCursor
	}
	c.idle.Reset(cursorIdle)
	select {
	case page, ok := <-c.pages:
		if p = page; !ok {
			err = c.err
		}
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		cs.end(id)
	}
	return p, err
}

func (cs *cursors) end(id sharding.Incarnation) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c := cs.open[id]; c != nil {
		c.stop()
		delete(cs.open, id)
	}
}

func (c *cursor) stop() {
	c.cancel()
	c.idle.Stop()
}

// close does not wait for those that read, since a disk may hang. A store waits for its readers itself.
func (cs *cursors) close() {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for _, c := range cs.open { // unordered: each is ended alone
		c.stop()
	}
	cs.open = nil
}
