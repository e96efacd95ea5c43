package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
)

const healthInterval = 500 * time.Millisecond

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
	for failed := false; ; {
		err := p.checkOnce(ctx)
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
// its keys would only pass the overload on to the next one.
func (p *Proxy) checkOnce(ctx context.Context) error {
	cfg, began := &p.cfg.Type.Proxy, time.Now()
	ctx, cancel := context.WithTimeout(ctx, cfg.HealthTimeout)
	defer cancel()
	p.heard.Store(false)
	err := p.call(ctx, cfg.Health, nil, http.StatusInternalServerError)
	if timeout, is := errors.AsType[net.Error](err); !is || !timeout.Timeout() {
		p.responses.AddCheck(time.Since(began))
		return err
	}
	p.responses.AddCheck(time.Hour) // the queue may be of any length
	if p.heard.Load() {
		return nil
	}
	return fmt.Errorf("%w: if the server is only busy, raise proxy.health_timeout", err)
}

// hear notes that the server has answered a client. Most calls need not write.
func (p *Proxy) hear() {
	if !p.heard.Load() {
		p.heard.Store(true)
	}
}
