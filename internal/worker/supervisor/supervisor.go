// Package supervisor runs programs in a process of its own, which ends them on time even if its client is paused or
// killed.
//
// The client writes orders to one pipe, and reads results from another. An order describes a job, and gives the
// instants at which to start it, to send it SIGTERM, and to send it SIGKILL. Later orders replace those instants, so a
// job lives only as long as the client renews it. Both processes read the same clock, which counts suspension. The end
// of the first pipe makes all jobs due at once.
//
// A job is a process group. It has ended only when that group is empty and, on Linux, no descendant is left outside
// it: the supervisor adopts orphans, and knows their job by a mark that they inherit. If the supervisor is
// killed, a shell for each group kills that group. If it is paused, the client or a timer resumes it.
package supervisor

import (
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/droverhq/drover/sharding"
)

// Times says what happens to a job when. A job that has not started by Term never does. One with a Start outlasts the
// client, and is repeated until it succeeds or CommandTimeout has passed.
type Times struct{ Start, Term, Kill sharding.Instant }

// Program describes the process of a job.
type Program struct {
	Command []string // its first word is a path
	Env     []string // added to the environment
	Input   []byte
	Capture bool // the result has its standard output
	Serial  bool // no two such jobs run at once, and those that are due start in order
}

// order starts a job if it has a Program, and otherwise changes its times.
type order struct {
	ID      uint64
	Program *Program
	Times   Times
}

// Result says how a job has ended.
type Result struct {
	ID        uint64
	Due       bool   // Term came before the program's own end
	Failure   string // empty if the program has exited with 0
	Output    []byte
	Leftovers bool // processes that the program left behind were stopped
}

// ErrEnded is the error of a client whose supervisor has ended by itself.
var ErrEnded = errors.New("the process that supervises the programs has ended, and so have they")

const resumeInterval = 50 * time.Millisecond

// Client is the other end of a supervisor. It is safe for concurrent use.
type Client struct {
	orders *os.File
	ended  chan struct{}

	writing sync.Mutex
	encoder *gob.Encoder // of orders

	mu      sync.Mutex
	last    uint64
	pending map[uint64]*Job
}

// Job is a program that the supervisor has been told to run. It belongs to one goroutine.
type Job struct {
	Done <-chan Result // gets nothing if the supervisor ends first

	client *Client
	id     uint64
	times  Times
	done   chan Result
}

// Start starts a supervisor with a command that calls [Serve].
func Start(command []string) (*Client, error) {
	theirOrders, orders, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer theirOrders.Close()
	results, theirResults, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, orders.Close())
	}
	defer theirResults.Close()
	process, err := startDetached(command, []*os.File{theirOrders, os.Stdout, os.Stderr, theirResults})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start the supervisor: %w", err), orders.Close(), results.Close())
	}
	c := &Client{orders: orders, encoder: gob.NewEncoder(orders), ended: make(chan struct{}), pending: map[uint64]*Job{}}
	go func() {
		c.dispatch(results)
		_, _ = process.Wait()
		close(c.ended)
	}()
	go func() {
		for {
			select {
			case <-time.After(resumeInterval):
				resume(process)
			case <-c.ended:
				return
			}
		}
	}()
	return c, nil
}

// dispatch passes results to their jobs, until the supervisor ends.
func (c *Client) dispatch(results *os.File) {
	defer results.Close()
	for decoder := gob.NewDecoder(results); ; {
		var r Result
		if decoder.Decode(&r) != nil {
			return
		}
		c.mu.Lock()
		c.pending[r.ID].done <- r
		delete(c.pending, r.ID)
		c.mu.Unlock()
	}
}

// Run orders a job.
func (c *Client) Run(p Program, t Times) *Job {
	done := make(chan Result, 1)
	c.mu.Lock()
	c.last++
	j := &Job{Done: done, client: c, id: c.last, times: t, done: done}
	c.pending[j.id] = j
	c.mu.Unlock()
	c.send(order{ID: j.id, Program: &p, Times: t})
	return j
}

// Set replaces the times of a job. It cannot undo what the earlier ones have caused.
func (j *Job) Set(t Times) {
	if t != j.times {
		j.times = t
		j.client.send(order{ID: j.id, Times: t})
	}
}

func (c *Client) send(o order) {
	c.writing.Lock()
	defer c.writing.Unlock()
	_ = c.encoder.Encode(o) // Ended reports a supervisor that has gone
}

// Ended returns a channel that is closed when the supervisor has ended.
func (c *Client) Ended() <-chan struct{} { return c.ended }

// Close makes all jobs due, and waits until they have ended.
func (c *Client) Close() error {
	_ = c.orders.Close()
	select {
	case <-c.ended:
		return nil
	case <-time.After(CommandTimeout + 2*closeTimeout):
		return errors.New("some processes have survived SIGKILL: look for those of another user, or a hung disk")
	}
}

const (
	// CommandTimeout is the longest time for which a job with a Start runs.
	CommandTimeout = time.Minute
	// closeTimeout is the longest time from SIGTERM to SIGKILL once the client has ended.
	closeTimeout = 5 * time.Second
)
