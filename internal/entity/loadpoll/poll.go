// Package loadpoll asks a type's server, or a function of the program, for the metrics that the type declares, and sums
// them by shard. Package loadmeter averages the sums. A failed poll says nothing about the server's health.
//
// Goroutines: the caller of Run, and one for the poll in progress.
package loadpoll

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/entity/loadmeter"
	"github.com/droverhq/drover/sharding"
)

const (
	interval = 2 * time.Second
	// timeout is long, because the figures of a server with a queue matter most.
	timeout  = 10 * time.Second
	maxReply = 4 << 20
)

// Source returns the present figures.
type Source func(context.Context) (Reply, error)

// Get returns the source that gets a URL. It follows no redirect.
func Get(url string, dial func(context.Context, string) (net.Conn, error)) Source {
	transport := &http.Transport{
		DialContext:       func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) },
		DisableKeepAlives: true, MaxResponseHeaderBytes: http.DefaultMaxHeaderBytes, TLSHandshakeTimeout: timeout,
	}
	return func(ctx context.Context) (Reply, error) {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		if err != nil {
			return Reply{}, err
		}
		req.Header = http.Header{"User-Agent": {"drover"}, "Accept": {"application/json"}}
		res, err := transport.RoundTrip(req)
		if err != nil {
			return Reply{}, fmt.Errorf("%w: start the server, or correct load.url", err)
		}
		defer res.Body.Close()
		if target := res.Header.Get("Location"); target != "" && res.StatusCode != http.StatusOK {
			return Reply{}, fmt.Errorf("status %d: correct load.url, which redirects to %.200q", res.StatusCode, target)
		}
		if res.StatusCode != http.StatusOK {
			return Reply{}, fmt.Errorf("status %d: answer with 200, or correct load.url", res.StatusCode)
		}
		body, err := io.ReadAll(io.LimitReader(res.Body, maxReply+1))
		if err != nil {
			return Reply{}, fmt.Errorf("the reply broke off: %w: see the server's log", err)
		}
		if len(body) > maxReply {
			return Reply{}, errors.New("the reply exceeds 4 MiB: leave out the keys without load")
		}
		return parse(body)
	}
}

// Shards is the data plane.
type Shards interface {
	ShardOf(t sharding.TypeName, key string) (sharding.ShardID, error)
	Observe(sharding.TypeName, []loadmeter.Reading)
}

// Poller polls one type on one node. Its exported fields are set before Run.
type Poller struct {
	Type    sharding.TypeName
	Metrics []string // as declared
	Source  Source
	Shards  Shards
	Served  Served // nil unless it is a proxy type
	Logger  *slog.Logger

	// Only Run uses these.
	matched                       bool     // some report has had a key that the node serves
	large                         []string // the metrics that have been wholeEnough
	mismatch, rounding, valueless suspicion

	polls, failures     atomic.Uint64
	undeclared, invalid atomic.Uint64
	problem             atomic.Pointer[error] // of the last poll
}

// Stats are the counters of a poller.
type Stats struct {
	Polls, Failures     uint64
	Undeclared, Invalid uint64 // values that were skipped
}

// Stats returns the current counters.
func (p *Poller) Stats() Stats {
	return Stats{p.polls.Load(), p.failures.Load(), p.undeclared.Load(), p.invalid.Load()}
}

// Problem returns why the last poll has not measured all metrics, or nil.
func (p *Poller) Problem() error {
	if err := p.problem.Load(); err != nil {
		return *err
	}
	return nil
}

// Run polls until the context ends.
func (p *Poller) Run(ctx context.Context) {
	warnings := logging.Limiter{Every: 10 * time.Minute}
	warn := func(text string, err error) {
		if err == nil {
			return
		}
		ok, hidden := warnings.Pass(text)
		if ok {
			p.Logger.Warn(text, "type", p.Type, "error", err, "repeated", hidden)
		}
	}
	p.Shards.Observe(p.Type, p.unknown())
	idle := make(chan struct{}, 1)
	idle <- struct{}{}
	for began := time.Now(); ; began = time.Now() {
		reply, err := p.ask(ctx, idle)
		if ctx.Err() != nil {
			return
		}
		p.polls.Add(1)
		if err == nil {
			s := p.measure(reply, began)
			p.Shards.Observe(p.Type, s.readings)
			warn("a load report has values that were skipped", s.skipped)
			err = s.missing
		} else {
			p.failures.Add(1)
		}
		p.problem.Store(&err)
		warn("the metrics of a type cannot be measured", err)
		if wait.For(ctx, interval-time.Since(began)) != nil {
			return
		}
	}
}

// ask calls the source, and gives up on it after the timeout. idle has an element unless a call is in progress, so a
// function that hangs costs only one goroutine.
func (p *Poller) ask(ctx context.Context, idle chan struct{}) (Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var reply Reply
	done := make(chan error, 1)
	for {
		select {
		case <-idle:
			go func(idle chan<- struct{}) {
				var err error
				defer func() {
					if broken := recover(); broken != nil {
						err = fmt.Errorf("the function in Options.Load has panicked: %v", broken)
					}
					idle <- struct{}{}
					done <- err
				}()
				reply, err = p.Source(ctx)
			}(idle)
			idle = nil
		case err := <-done:
			if ctx.Err() == nil {
				return reply, err
			}
		case <-ctx.Done():
			return Reply{}, fmt.Errorf("no reply within %s: compute the figures in the background", timeout)
		}
	}
}
