package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/droverhq/drover/bench/internal/compare"
)

// contestant is one side of a comparison: the process whose callers send, and the one that has the entities, where
// that is another one.
type contestant struct {
	name     string
	caller   *process
	host     *process
	alone    bool   // it has one caller at a time, whatever the load says
	profiles string // the directory for profiles of its turns, if any are wanted
}

func (c *contestant) processes() []*process {
	if c.host == nil {
		return []*process{c.caller}
	}
	return []*process{c.caller, c.host}
}

// prepare wakes all entities, and waits until the processes have done what they do after a start.
func (c *contestant) prepare() error {
	if _, err := c.caller.do(request{Load: &load{Entities: most, Callers: 64}}); err != nil {
		return err
	}
	const span, busy, most = 500 * time.Millisecond, 0.05, 60
	for _, p := range c.processes() {
		a, err := p.do(request{})
		for range most {
			if err != nil {
				return err
			}
			time.Sleep(span)
			before := a.CPU
			if a, err = p.do(request{Look: true}); err == nil && (a.CPU-before).Seconds() < busy*span.Seconds() {
				break
			}
		}
	}
	return nil
}

// turn is what a contestant did in one turn.
type turn struct {
	rate     float64 // messages a second
	p50, p99 float64 // µs
	p999     float64 // µs
	longest  float64 // µs
	cpu      float64 // µs of processor time a message, of both processes
	hostCPU  float64 // the host's part
}

// take lets a contestant have its turn.
func (c *contestant) take(l load, round int) (t turn, err error) {
	before := make([]time.Duration, 2)
	for i, p := range c.processes() {
		if c.profiles != "" {
			name := fmt.Sprintf("%s-%s-round %d-process %d.pprof", c.name, l, round, i+1)
			name = strings.NewReplacer(", ", "-", " ", "_").Replace(name)
			if _, err := p.do(request{Profile: filepath.Join(c.profiles, name)}); err != nil {
				return t, err
			}
		}
		a, err := p.do(request{})
		if err != nil {
			return t, err
		}
		before[i] = a.CPU
	}
	if c.alone {
		l.Callers = 1
	}
	a, err := c.caller.do(request{Load: &l})
	if err != nil {
		return t, fmt.Errorf("%s: %w", l, err)
	}
	messages := float64(a.Figure.Messages)
	t = turn{
		rate:    messages / a.Figure.Took.Seconds(),
		p50:     µs(a.Figure.P50),
		p99:     µs(a.Figure.P99),
		p999:    µs(a.Figure.P999),
		longest: µs(a.Figure.Longest),
		cpu:     µs(a.CPU-before[0]) / messages,
	}
	for i, p := range c.processes() {
		if c.profiles != "" {
			a, err = p.do(request{Written: true})
		} else if i == 1 {
			a, err = p.do(request{})
		}
		if err != nil {
			return t, err
		}
		if i == 1 {
			t.hostCPU = µs(a.CPU-before[1]) / messages
			t.cpu += t.hostCPU
		}
	}
	return t, nil
}

func µs(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

func (c *contestant) String() string { return c.name }

// player is a named side of a contest.
type player interface {
	fmt.Stringer
	take(l load, round int) (turn, error)
}

// maxWarmUp bounds the turns of the first round, which does not count. It is long enough for compactions to begin.
const maxWarmUp = 5 * time.Second

// contest lets the contestants take turns with one load, in another order each round.
func contest[P player](l load, rounds int, all ...P) ([][]turn, error) {
	turns := make([][]turn, len(all))
	for round := range rounds + 1 {
		l := l
		if round == 0 {
			l.For = min(l.For, maxWarmUp)
		}
		for i := range all {
			i = (i + round) % len(all)
			t, err := all[i].take(l, round)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", all[i], err)
			}
			if round > 0 {
				turns[i] = append(turns[i], t)
			}
		}
	}
	fmt.Fprint(os.Stderr, ".")
	return turns, nil
}

// of gives the medians of a quantity of ours and theirs, and of the ratio of those that were measured in one round.
func of(ours, theirs []turn, quantity func(turn) float64) (our, their, ratio float64) {
	var o, t []float64
	for i := range ours {
		o, t = append(o, quantity(ours[i])), append(t, quantity(theirs[i]))
	}
	return compare.Medians(o, t)
}
