package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/droverhq/drover/bench/internal/compare"
)

// failable is a cluster that fails over by itself.
type failable interface {
	// victim selects the server for the nth kill.
	victim(n int) (victim, error)
}

// victim is the server that is responsible for a key.
type victim struct {
	*server
	leader bool                        // it is the Raft leader
	write  func(context.Context) error // writes the key through a server that survives
}

// failovers prints the time from SIGKILL to the next acknowledged write. The contestants alternate, so that each has
// time to resynchronize its restarted server.
func failovers(all []*entrant, kills int, out table) error {
	seconds, each := make([][]float64, len(all)), make([][]string, len(all))
	for n := range kills {
		for i, e := range all {
			c, ok := e.deployment.(failable)
			if !ok || e.standbys == 0 || e.usesClient() {
				continue
			}
			fmt.Fprintf(os.Stderr, "%s killing a server of %s\n", time.Now().Format(time.TimeOnly), e)
			took, leader, err := e.failover(c, n)
			if err != nil {
				return fmt.Errorf("%s: failover: %w", e, err)
			}
			text := number(took.Seconds())
			if leader {
				text += " (leader)"
			}
			seconds[i], each[i] = append(seconds[i], took.Seconds()), append(each[i], text)
		}
	}
	head := sync.OnceFunc(func() {
		out.columns("Failover", "Time from kill -9 of a key's owner (for etcd, the leader) to the next acknowledged "+
			"write of that key, with default timeouts. Redis is omitted: it needs Sentinel or cluster mode.",
			"System", "Median, s", "Each kill, s")
	})
	for i, e := range all {
		if len(seconds[i]) > 0 {
			head()
			out.line(e.name, number(compare.Median(seconds[i])), strings.Join(each[i], ", "))
		}
	}
	return nil
}

// failover kills one server of a healthy cluster, measures the outage, and restarts the server.
func (e *entrant) failover(c failable, n int) (took time.Duration, leader bool, err error) {
	if err := await(settle, e.healthy); err != nil {
		return 0, false, err
	}
	var v victim
	if err := await(0, func() (err error) { v, err = c.victim(n); return err }); err != nil {
		return 0, false, err
	}
	if _, err := firstSuccess(v.write, patient); err != nil { // opens the connection
		return 0, false, err
	}
	killed := time.Now()
	v.kill()
	acknowledged, err := firstSuccess(v.write, patient)
	if err != nil {
		return 0, false, err
	}
	return acknowledged.Sub(killed), v.leader, v.start()
}

// firstSuccess returns the time of the first acknowledged write. Attempts start at a fixed interval and overlap, so
// that one which hangs on the dead server does not add a client timeout to the result.
func firstSuccess(write func(context.Context) error, limit time.Duration) (time.Time, error) {
	const interval, timeout = 20 * time.Millisecond, time.Second
	type result struct {
		at  time.Time
		err error
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	results, ticker := make(chan result), time.NewTicker(interval)
	defer ticker.Stop()
	attempt := func() {
		once, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		err := write(once)
		select {
		case results <- result{time.Now(), err}:
		case <-ctx.Done():
		}
	}
	wg.Go(attempt)
	for last := context.DeadlineExceeded; ; {
		select {
		case <-ticker.C:
			wg.Go(attempt)
		case r := <-results:
			if last = r.err; last == nil {
				return r.at, nil
			}
		case <-ctx.Done():
			return time.Time{}, fmt.Errorf("no write was acknowledged in %s: %w", limit, last)
		}
	}
}
