package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
)

const (
	healthInterval = 500 * time.Millisecond
	// maxUnresponsive is how long a server may only write to open streams. Its handlers may hang meanwhile, so it then
	// gets as long again to begin a response, to the check or to a client.
	maxUnresponsive = 30 * time.Second
)

// health is the result of the checks so far.
type health struct {
	answered time.Time
	err      error
}

// shedding has the times, in Unix nanoseconds, at which the server last served a key, and refused one for overload.
type shedding struct {
	served, refused atomic.Int64
	streamed        atomic.Bool // since the last check, it has continued a response that served a key
	limited         atomic.Bool // the last refusal was a 429, which unlike a 503 cannot ask for a drain
}

func (s *shedding) note(status int, now time.Time) {
	if status == http.StatusServiceUnavailable || status == http.StatusTooManyRequests {
		s.refused.Store(now.UnixNano())
		s.limited.Store(status == http.StatusTooManyRequests)
	} else if status < http.StatusBadRequest { // a broken server can still refuse a token
		s.served.Store(now.UnixNano())
	}
}

// since reports whether the server has done both since a time.
func (s *shedding) since(t time.Time) bool {
	return min(s.served.Load(), s.refused.Load()) >= t.UnixNano()
}

// Health returns when the server last passed its check, and why it fails now.
func (p *Proxy) Health() (answered time.Time, err error) {
	h := p.health.Load()
	return h.answered, h.err
}

func (p *Proxy) isFailing() bool { return p.health.Load().err != nil }

// checkHealth reports a failure from the second check in a row that fails.
func (p *Proxy) checkHealth(ctx context.Context) {
	for failed, respondedAt := false, time.Now(); ; {
		err := p.checkOnce(ctx, &respondedAt)
		if err == nil {
			err = p.probeForget(ctx)
		} else {
			p.forgetWorks.Store(false) // it may come back as another release
		}
		if err == nil {
			p.health.Store(&health{answered: time.Now()})
		} else if failed && ctx.Err() == nil {
			p.health.Store(&health{p.health.Load().answered, err})
			p.warn("the server fails its health check: start it, or correct url and proxy.health", err)
		}
		failed = err != nil
		if wait.For(ctx, healthInterval) != nil {
			return
		}
	}
}

// checkOnce excuses a timeout if the server has answered a client meanwhile, and a 503 if it sheds load. Moving all
// the keys of such a server would only pass the overload on to the next one. It updates when the server last began a
// response.
func (p *Proxy) checkOnce(ctx context.Context, respondedAt *time.Time) error {
	cfg, began := &p.cfg.Type.Proxy, time.Now()
	limit, mustRespond := cfg.HealthTimeout, began.Sub(*respondedAt) > maxUnresponsive
	if mustRespond {
		limit = max(limit, maxUnresponsive)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if p.responded.Load() {
		*respondedAt = began
	}
	streamed := p.shedding.streamed.Swap(false)
	if streamed && p.shedding.limited.Load() { // a full server serves only the streams that it has
		p.shedding.served.Store(began.UnixNano()) // machine clock: only intervals count
	}
	p.responded.Store(false)
	p.wrote.Store(false)
	err := p.call(ctx, cfg.Health, nil, http.StatusInternalServerError)
	for isTimeout(err) && wait.For(ctx, healthInterval) == nil { // connecting has a shorter timeout of its own
		err = p.call(ctx, cfg.Health, nil, http.StatusInternalServerError)
	}
	responded := p.responded.Load()
	if responded || !isTimeout(err) {
		*respondedAt = time.Now()
	}
	if !isTimeout(err) {
		p.responses.AddCheck(time.Since(began))
		refused := errors.Is(err, statusError(http.StatusServiceUnavailable))
		if refused && p.shedding.since(began.Add(-cfg.HealthTimeout)) {
			return nil
		}
		return err
	}
	p.responses.AddCheck(time.Hour) // the queue may be of any length
	if responded || p.wrote.Load() && !mustRespond {
		return nil
	}
	return fmt.Errorf("%w: if the server is only busy, raise proxy.health_timeout", err)
}

// statusError is the status with which the server has failed a call of the node.
type statusError int

func (e statusError) Error() string { return fmt.Sprint("status ", int(e)) }

func isTimeout(err error) bool {
	timeout, is := errors.AsType[net.Error](err)
	return is && timeout.Timeout()
}

// raise sets a flag. Most calls need not write.
func raise(flag *atomic.Bool) {
	if !flag.Load() {
		flag.Store(true)
	}
}
