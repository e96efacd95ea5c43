package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/droverhq/drover/bench/internal/compare"
)

const (
	// recoveryLimit bounds the wait for a cluster to become healthy.
	recoveryLimit = 10 * time.Minute
	// healthyFor is how long a cluster must be healthy before a fault, so that a restarted server takes full part.
	healthyFor = 300 * time.Millisecond
)

// failable is a cluster that fails over by itself.
type failable interface {
	deployment
	// keys returns the keys that are written before the first fault and verified after the last.
	keys() []int
	// victim selects the leader or a follower of a healthy cluster.
	victim(leader bool) (victim, error)
	// increment writes a key through a client that knows all servers and retries. It fails if the key has lost one of
	// the writes that it had, and returns how many it has now.
	increment(key int, had int64) (int64, error)
}

// victim is the server that a fault hits.
type victim struct {
	*server
	keys   []int // one for each writer
	shards int   // that it owns
}

// failover is the command failover, with its flags.
type failover struct {
	faults     []fault
	repeat     int
	concurrent bool
}

func (f *failover) addFlags() {
	f.faults = faults
	flag.Func("faults", "a comma-separated `list` of kill, kill-leader, pause and drop (default: all)",
		func(list string) error {
			f.faults = nil
			for name := range strings.SplitSeq(list, ",") {
				i := slices.IndexFunc(faults, func(known fault) bool { return known.name == name })
				if i < 0 {
					return fmt.Errorf("there is no fault %q", name)
				}
				f.faults = append(f.faults, faults[i])
			}
			return nil
		})
	flag.IntVar(&f.repeat, "repeat", 30, "how often each contestant suffers each fault")
	flag.BoolVar(&f.concurrent, "concurrent", false, "run the contestants at the same time, which is "+
		"faster, but lets one's recovery slow another's failover")
}

// run builds Drover and measures, in a network namespace if packets are to be dropped.
func (f *failover) run(r *replication) (err error) {
	if f.repeat < 1 {
		return errors.New("-repeat must be positive")
	}
	dir := os.Getenv(isolatedDir)
	isolated := dir != ""
	if isolated {
		err = enterIsolation()
	} else if dir, err = os.MkdirTemp("", "drover-bench"); err == nil {
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	}
	if err != nil {
		return err
	}
	drops := slices.ContainsFunc(f.faults, func(one fault) bool { return one.name == dropFault })
	if drops {
		if err := canDrop(); err != nil {
			return fmt.Errorf("%w; or leave %s out of -faults", err, dropFault)
		}
	}
	program := filepath.Join(dir, "drover")
	if len(r.binaries) > 0 {
		_, path, _ := strings.Cut(r.binaries[0], "=")
		program = cmp.Or(path, r.binaries[0])
	} else if !isolated {
		if _, err := buildDrover(dir); err != nil {
			return err
		}
	}
	if drops && !isolated {
		child, err := startIsolated(dir)
		if err != nil {
			return fmt.Errorf("create a network namespace: %w", err)
		}
		return child.Wait()
	}
	out := table{os.Stdout}
	all := slices.DeleteFunc(failoverContestants(program, out), func(c *failoverContestant) bool {
		return r.contestants != nil && !r.contestants.MatchString(c.name)
	})
	if len(all) == 0 {
		return errors.New("-contestants matches none; try '100 shards|10 000|PostgreSQL|etcd'")
	}
	fmt.Fprintf(out, "%s, %s at the start.\n", machine(), machineLoad())
	err = f.measure(all, dir)
	f.print(all, out)
	fmt.Fprintf(out, "\n%s at the end.\n", machineLoad())
	return err
}

// failoverContestant is a cluster and its results.
type failoverContestant struct {
	failable
	name    string
	written map[int]int64       // acknowledged writes, by key
	outages map[string][]outage // by fault
	err     error               // that ended its run
}

// outage is the result of one fault.
type outage struct {
	gap    time.Duration
	leader bool
	shards int
}

func failoverContestants(program string, out table) (all []*failoverContestant) {
	add := func(name string, c failable) {
		all = append(all, &failoverContestant{
			failable: c, name: name, written: map[int]int64{}, outages: map[string][]outage{},
		})
	}
	for _, shards := range []int{defaultShards, 10_000} {
		add("Drover, "+count(shards)+" shards",
			newDroverFailover(program, shards, `persistence = "embedded"`, "standby = 2", "min_replicas = 1"))
	}
	if postgresPrograms() == "" {
		fmt.Fprintf(out, "%v.\n", leftOut("PostgreSQL", "postgresql", os.ErrNotExist))
	} else {
		add("Drover, PostgreSQL",
			&postgresFailover{droverFailover: newDroverFailover(program, defaultShards, `persistence = "postgres"`)})
	}
	if etcd, err := etcdEntrants(workload{}); err != nil {
		fmt.Fprintf(out, "%v.\n", err)
	} else {
		add("etcd "+etcd[0].version, &etcdCluster{})
	}
	return all
}

// measure runs one contestant after the other, or all at once. The failure of one does not stop the others.
func (f *failover) measure(all []*failoverContestant, dir string) (err error) {
	var wg sync.WaitGroup
	for _, c := range all {
		c.progress("starting")
		var own string
		if own, c.err = os.MkdirTemp(dir, "cluster"); c.err == nil {
			c.err = c.start(own)
		}
		wg.Go(func() {
			defer c.stop()
			if c.err == nil {
				c.err = f.play(c)
			}
			if c.err != nil {
				c.progress("failed: %v", c.err)
			}
		})
		if !f.concurrent {
			wg.Wait()
		}
	}
	wg.Wait()
	for _, c := range all {
		if c.err != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", c.name, c.err))
		}
	}
	return err
}

func (f *failover) play(c *failoverContestant) error {
	if err := c.await(settle, c.healthy); err != nil {
		return err
	}
	if err := c.writeAll(); err != nil {
		return err
	}
	for n := range f.repeat {
		for _, one := range f.faults {
			began := time.Now()
			o, err := c.suffer(one, one.hitsLeader(n))
			if err != nil {
				return fmt.Errorf("%s %d: %w", one.name, n+1, err)
			}
			c.outages[one.name] = append(c.outages[one.name], o)
			c.progress("%s %d/%d: gap %.2f s (leader: %t, shards: %d); the cycle took %.1f s",
				one.name, n+1, f.repeat, o.gap.Seconds(), o.leader, o.shards, time.Since(began).Seconds())
		}
	}
	return c.writeAll()
}

// suffer measures one fault. Every fault ends with a restart, so that none depends on what a server remembers of the
// one before.
func (c *failoverContestant) suffer(f fault, leader bool) (outage, error) {
	if err := c.await(healthyFor, c.healthy); err != nil {
		return outage{}, err
	}
	var v victim
	if err := c.await(0, func() (err error) {
		if err = c.healthy(); err == nil {
			v, err = c.victim(leader)
		}
		return err
	}); err != nil {
		return outage{}, err
	}
	undo := func() error { return nil }
	gap, err := c.longestGap(v.keys, func() error {
		end, err := f.inject(v.server)
		if end != nil {
			undo = end
		}
		return err
	})
	v.kill()
	if err = errors.Join(err, undo()); err != nil {
		return outage{}, err
	}
	return outage{gap, leader, v.shards}, v.start()
}

// await polls check, and reports what it waits for if that takes long.
func (c *failoverContestant) await(stable time.Duration, check func() error) error {
	reported := time.Now()
	return awaitWithin(recoveryLimit, stable, func() error {
		err := check()
		if err != nil && time.Since(reported) > 15*time.Second {
			reported = time.Now()
			reason, _, _ := strings.Cut(err.Error(), "\n")
			c.progress("waiting: %s", reason)
		}
		return err
	})
}

func (c *failoverContestant) progress(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%s %s: %s\n", time.Now().Format(time.TimeOnly), c.name, fmt.Sprintf(format, args...))
}

func (f *failover) print(all []*failoverContestant, out table) {
	out.columns("Failover", fmt.Sprintf("The longest gap between two acknowledged writes of any of %d writers, which "+
		"write every %s, with default settings. Every third SIGSTOP and loss of packets hits the leader.",
		failoverWriters, writerPace),
		"Fault", "System", "Faults", "Median, s", "Worst, s", "Median of the leader's, s", "Victim's shards, median")
	for _, one := range f.faults {
		for _, c := range all {
			var gaps, leaders, shards []float64
			for _, o := range c.outages[one.name] {
				gaps = append(gaps, o.gap.Seconds())
				if o.leader {
					leaders = append(leaders, o.gap.Seconds())
				}
				if o.shards > 0 {
					shards = append(shards, float64(o.shards))
				}
			}
			if len(gaps) == 0 {
				continue
			}
			ofLeaders, owned := "", ""
			if len(leaders) > 0 {
				ofLeaders = number(compare.Median(leaders))
			}
			if len(shards) > 0 {
				owned = count(int(compare.Median(shards)))
			}
			out.line(one.title, c.name, count(len(gaps)), number(compare.Median(gaps)), number(slices.Max(gaps)),
				ofLeaders, owned)
		}
	}
}
