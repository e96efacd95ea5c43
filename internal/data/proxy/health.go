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

// checkOnce excuses a timeout if the server has answered a client meanwhile. Such a server has a queue, and moving all
// its keys would only pass the overload on to the next one. It updates when the server last began a response.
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
		return err
	}
	p.responses.AddCheck(time.Hour) // the queue may be of any length
	if responded || p.wrote.Load() && !mustRespond {
		return nil
	}
	return fmt.Errorf("%w: if the server is only busy, raise proxy.health_timeout", err)
}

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
