package main

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/droverhq/drover/bench/internal/compare"
)

// startAndEnd measures how soon a lone node with its 100 shards serves, and how long its end takes.
func startAndEnd(o options, out table) (err error) {
	if !o.only.MatchString("start") {
		return nil
	}
	dir, err := os.MkdirTemp("", "drover-bench")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	program, err := buildDrover(dir)
	if err != nil {
		return err
	}
	var first, second, ends []float64
	for round := range min(o.rounds, 5) {
		gossip, err := freeAddresses(1)
		if err != nil {
			return err
		}
		d, err := newDaemon(program, dir, fmt.Sprint("start-", round), gossip[0], gossip, 100, inMemory)
		if err != nil {
			return err
		}
		for _, starts := range []*[]float64{&first, &second} {
			if err := d.start(); err != nil {
				return err
			}
			took, err := d.ready()
			if err == nil {
				err = d.settled() // a start can build upon the one before only if that came to its end
			}
			end, stopErr := d.stop()
			if err := errors.Join(err, stopErr); err != nil {
				return err
			}
			*starts, ends = append(*starts, took.Seconds()), append(ends, end.Seconds())
		}
	}
	out.headAlone("Start and end of a lone node",
		"From the start of the process until `/readyz` answers 200; 100 shards.")
	out.figure("first start, s", compare.Median(first), 0)
	out.figure("second start, s", compare.Median(second), -0.3)
	out.figure("end, s", compare.Median(ends), 0)
	return nil
}

// growth measures what many shards cost, on one node and on several.
func growth(o options, out table) error {
	dir, err := os.MkdirTemp("", "drover-bench")
	if err != nil {
		return err
	}
	program, err := buildDrover(dir)
	if err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}
	cache, err := compiled(program, dir)
	if err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}
	out.headAlone("Growth", fmt.Sprintf("What is not done after %s counts as missed. Idle is the busiest node's "+
		"part of a processor over %s (a lone node's over %s), memory the largest node's.",
		patient, idleSpan, loneSpan))
	for _, shards := range []int{100, 10_000, 100_000} {
		for _, nodes := range []int{1, 3, 12} {
			what := fmt.Sprintf("%s shards, %d nodes", count(shards), nodes)
			if nodes == 1 {
				what = fmt.Sprintf("%s shards, 1 node", count(shards))
			}
			if !o.only.MatchString("growth: " + what) {
				continue
			}
			own := fmt.Sprintf("%s/%d-%d", dir, shards, nodes)
			c := &fleet{program: program, cache: cache, dir: own, shards: shards}
			err := c.grow(what, nodes, out)
			if err = errors.Join(err, c.end()); err != nil {
				return errors.Join(fmt.Errorf("%s: %w", what, err), os.RemoveAll(dir))
			}
		}
	}
	if what := "10 000 shards, 100 nodes"; o.only.MatchString("growth: " + what) {
		c := &fleet{program: program, cache: cache, dir: dir + "/hundred", shards: 10_000}
		err = errors.Join(c.hundredNodes(what, out), c.end())
	}
	return errors.Join(err, os.RemoveAll(dir))
}

// compiled has a node compile its strategy, and gives its cache. All other nodes start with a copy of that. Else twelve
// of them would compile at once on the processors of one machine, and that would be what is measured.
func compiled(program, dir string) (string, error) {
	gossip, err := freeAddresses(1)
	if err != nil {
		return "", err
	}
	d, err := newDaemon(program, dir, "first", gossip[0], gossip, 100, inMemory)
	if err != nil {
		return "", err
	}
	if err := d.start(); err != nil {
		return "", err
	}
	if _, err = d.ready(); err == nil {
		err = d.settled()
	}
	_, stopErr := d.stop()
	return d.cache, errors.Join(err, stopErr)
}

// idleSpan is how long a cluster is watched that has nothing to do. A lone node takes so little that it needs longer:
// the system counts processor time in steps of 10 ms.
const (
	idleSpan = 4 * time.Second
	loneSpan = 20 * time.Second
)

// fleet is a cluster of daemons.
type fleet struct {
	program  string
	cache    string // see compiled
	dir      string
	shards   int
	founders []string
	nodes    []*daemon

	computeOnly bool // the next node does not coordinate
}

func (f *fleet) add(gossip string) (*daemon, error) {
	d, err := newDaemon(f.program, f.dir, fmt.Sprint("n", len(f.nodes)), gossip, f.founders, f.shards, inMemory)
	if err == nil {
		d.computeOnly = f.computeOnly
		err = errors.Join(os.MkdirAll(d.cache, 0o700), os.CopyFS(d.cache, os.DirFS(f.cache)))
	}
	if err == nil {
		err = d.start()
	}
	if err == nil {
		f.nodes = append(f.nodes, d)
	}
	return d, err
}

// end kills what runs: nobody needs its shards any more.
func (f *fleet) end() (err error) {
	for _, d := range f.nodes {
		err = errors.Join(err, d.cmd.Process.Kill(), d.log.Close())
		_ = d.cmd.Wait() // it says that the process was killed
	}
	return err
}

func (f *fleet) grow(what string, nodes int, out table) (err error) {
	if f.founders, err = freeAddresses(nodes); err != nil {
		return err
	}
	for _, gossip := range f.founders {
		if _, err := f.add(gossip); err != nil {
			return err
		}
	}
	began := time.Now()
	placed, err := f.wait(began, func(hosted []int) (int, int) { return sum(hosted), f.shards })
	if err != nil {
		return err
	}
	out.step(what+": all have a home", placed, 0)
	if err := f.idle(what, out); err != nil {
		return err
	}
	if err := f.readMaps(what, out); err != nil {
		return err
	}

	gossip, err := freeAddresses(1)
	if err != nil {
		return err
	}
	joined, err := f.add(gossip[0])
	if err != nil {
		return err
	}
	if _, err := joined.ready(); err != nil {
		return err
	}
	// The last moves may leave each node one or two shards from the average.
	share := f.shards/(nodes+1) - 2
	balanced, err := f.wait(time.Now(), func(hosted []int) (int, int) { return min(share, hosted[nodes]), share })
	if err != nil {
		return err
	}
	out.step(what+": balanced after a join", balanced, -5)
	return f.leave(what, out)
}

// idle waits until the work of the start is over, and measures what is left.
func (f *fleet) idle(what string, out table) error {
	for _, d := range f.nodes {
		if err := d.settled(); err != nil {
			return err
		}
	}
	busy, memory := 0.0, 0.0
	before := make([]float64, len(f.nodes))
	for i, d := range f.nodes {
		m, err := d.metrics()
		if err != nil {
			return err
		}
		before[i] = m["process_cpu_seconds_total"]
	}
	span, target := idleSpan, bound(0)
	if len(f.nodes) == 1 {
		span, target = loneSpan, -1
	}
	time.Sleep(span)
	for i, d := range f.nodes {
		m, err := d.metrics()
		if err != nil {
			return err
		}
		busy = max(busy, (m["process_cpu_seconds_total"]-before[i])/span.Seconds()*100)
		memory = max(memory, m["process_resident_memory_bytes"]/(1<<20))
	}
	out.figure(what+": idle, % of a processor", busy, target)
	out.figure(what+": memory, MiB", memory, 0)
	return nil
}

// leave ends the node with most shards among those that do not coordinate.
func (f *fleet) leave(what string, out table) error {
	leaves, most := -1, -1.0
	for i, d := range f.nodes {
		m, err := d.metrics()
		if err != nil {
			return err
		}
		if m["drover_leader"] == 0 && m["drover_shards"] > most {
			leaves, most = i, m["drover_shards"]
		}
	}
	d := f.nodes[leaves]
	f.nodes = append(f.nodes[:leaves:leaves], f.nodes[leaves+1:]...)
	took, err := d.stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err) // it was cut short: what it has handed over is the figure
	}
	hosted, err := f.hosted()
	if err != nil {
		return err
	}
	s := step{took: took, want: int(most)}
	s.done = max(0, s.want-(f.shards-sum(hosted)))
	out.step(fmt.Sprintf("%s: a node with %s shards ends", what, count(int(most))), s, -5)
	return nil
}

// step is what came of something that takes its time.
type step struct {
	took       time.Duration
	done, want int
}

// wait looks at how many shards each node hosts until as many are done as are wanted, or patience ends.
func (f *fleet) wait(began time.Time, progress func(hosted []int) (done, want int)) (s step, err error) {
	for {
		hosted, err := f.hosted()
		if err != nil && time.Since(began) > patient {
			return s, err
		}
		if err == nil {
			s.done, s.want = progress(hosted)
		}
		s.took = time.Since(began)
		if err == nil && s.done >= s.want || s.took > patient {
			return s, nil
		}
		// The nodes share their processors with these questions, so more nodes are asked less often.
		time.Sleep(max(50*time.Millisecond, time.Duration(len(f.nodes))*15*time.Millisecond))
	}
}

func (f *fleet) hosted() (all []int, err error) {
	for _, d := range f.nodes {
		m, err := d.metrics()
		if err != nil {
			return nil, err
		}
		all = append(all, int(m["drover_shards"]))
	}
	return all, nil
}

func sum(all []int) (total int) {
	for _, n := range all {
		total += n
	}
	return total
}
