package gauge

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/droverhq/drover/internal/storage/journal"
)

// Reader reads the next page of a shard: it adds the rows after the page's last one, in an order of its own, and
// reports whether they were the last. Unless they were, it should set the page's Estimate.
type Reader func(ctx context.Context, p journal.Place, page *Page) (done bool, err error)

// Page carries a scan from one call of a Reader to the next.
type Page struct {
	Entity   string // of the last row that was added
	Key      []byte // of that row; nil: the scan is at the start
	Bytes    int64  // of all rows that the scan has added
	Estimate int64  // of the whole shard

	rows []row
}

// Add adds a row whose value has so many bytes.
func (p *Page) Add(entity string, key []byte, value int) {
	r := rowOf(entity, key, value)
	if p.Key == nil {
		p.Key = []byte{}
	}
	p.Entity, p.Key, p.Bytes, p.rows = entity, append(p.Key[:0], key...), p.Bytes+int64(r.size), append(p.rows, r)
}

// scan builds a shard's sample from its rows, a page at a time, while writes go on. A page may be older than the
// writes that were applied while it was read, so these are applied once more after it.
type scan struct {
	shard *Shard
	page  Page // Run's own

	sample   sample
	estimate int64
	reading  bool
	raced    []row
}

func (c *scan) put(r row, limit int) {
	if c.sample.put(r, limit); c.reading {
		c.raced = append(c.raced, r)
	}
}

func (g *Gauge) startScan(s *Shard) {
	s.scan = &scan{shard: s, estimate: s.bytes}
	g.fresh = append(g.fresh, s.scan)
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

// Rescan measures a shard anew, after its rows may have changed without Apply. The old figure serves meanwhile.
func (g *Gauge) Rescan(p journal.Place) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if s := g.shards[p]; s != nil {
		g.startScan(s)
	}
}

// RescanAll is Rescan for every shard.
func (g *Gauge) RescanAll() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.fresh, g.begun = nil, nil
	for _, s := range g.shards {
		g.startScan(s)
	}
}

const (
	// After a page, Run rests for so many times as long as the page took. A shard's first page gives an estimate where
	// there is no figure at all, so it is more urgent.
	restAfterFirst = 1
	restAfterLater = 19

	minRest    = 10 * time.Millisecond // shorter ones add up
	maxRest    = 5 * time.Second
	retryAfter = time.Second
)

// Run scans shards until ctx ends.
func (g *Gauge) Run(ctx context.Context) {
	for rest := time.Duration(0); ctx.Err() == nil; {
		c, urgent := g.next()
		if c == nil {
			select {
			case <-g.wake:
			case <-ctx.Done():
			}
			continue
		}
		began, most := time.Now(), maxRest
		switch err := g.advance(ctx, c); {
		case err != nil && !errors.Is(err, journal.ErrDamaged):
			// The engine logs its troubles. One that times out gets at least as long to recover.
			rest, most = rest+retryAfter+time.Since(began), math.MaxInt64
		case urgent:
			rest += restAfterFirst * time.Since(began)
		default:
			rest += restAfterLater * time.Since(began)
		}
		if rest >= minRest {
			select {
			case <-time.After(min(rest, most)):
			case <-ctx.Done():
			}
			rest = 0
		}
	}
}

// next takes the scan whose turn it is, or returns nil. Every shard gets its first page before any gets a second.
func (g *Gauge) next() (c *scan, urgent bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, queue := range []*[]*scan{&g.fresh, &g.begun} {
		for len(*queue) > 0 {
			c, (*queue)[0] = (*queue)[0], nil
			if *queue = (*queue)[1:]; c.shard.scan == c {
				c.reading, g.current = true, c
				return c, queue == &g.fresh && !c.shard.complete
			}
		}
	}
	return nil, false
}

// advance reads one page. The scan of a damaged shard stays incomplete, and its estimate stands until a wipe.
func (g *Gauge) advance(ctx context.Context, c *scan) error {
	s := c.shard
	done, err := g.read(ctx, s.place, &c.page)
	g.mu.Lock()
	defer g.mu.Unlock()
	if s.scan != c {
		return nil
	}
	limit := g.limit()
	for _, rows := range [][]row{c.page.rows, c.raced} {
		for _, r := range rows {
			c.sample.put(r, limit)
		}
	}
	c.reading, c.raced, c.page.rows = false, nil, nil
	if estimate := max(c.page.Estimate, c.page.Bytes); estimate > 0 {
		c.estimate = estimate
	}
	switch {
	case errors.Is(err, journal.ErrDamaged):
	case err != nil && c.page.Key == nil:
		g.fresh = append(g.fresh, c)
	case err != nil || !done:
		g.begun = append(g.begun, c)
	default:
		s.sample, s.complete, s.scan = c.sample, true, nil
	}
	g.update(s, limit)
	return err
}
