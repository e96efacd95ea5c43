package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"
)

// writes are the loads of the replication benchmark. Each caller waits for an acknowledgement before its next write.
var writes = []load{{Entities: most, Callers: 64}, {Entities: most, Callers: 1}}

// deployment is a replicated system under test. Its servers are child processes; its clients run in this process.
type deployment interface {
	// start launches the servers, with their files in dir.
	start(dir string) error
	// healthy returns nil if all replicas are in sync.
	healthy() error
	// write makes one small write and waits for its acknowledgement.
	write(caller, key int) error
	// stop kills the servers that were started.
	stop()
}

// entrant is a cluster with what the tables say about it.
type entrant struct {
	deployment
	name     string
	system   string // the name without the number of replicas
	standbys int    // replicas besides the one that takes the writes
	version  string
	ack      string // what an acknowledgement means
}

func (e *entrant) String() string               { return e.name }
func (e *entrant) ask(caller, entity int) error { return e.write(caller, entity) }
func (e *entrant) tell(int) error               { return errors.ErrUnsupported }
func (e *entrant) handled() (int64, error)      { return 0, errors.ErrUnsupported }

// take measures one turn. It starts only when all replicas are in sync, and is repeated if one is missing at its end,
// because a cluster that has dropped a replica does less work.
func (e *entrant) take(l load, _ int) (turn, error) {
	const attempts = 3
	for attempt := 1; ; attempt++ {
		if err := await(0, e.healthy); err != nil {
			return turn{}, err
		}
		f, err := l.asks(e)
		if err != nil {
			return turn{}, err
		}
		if err = e.healthy(); err == nil {
			return turn{rate: float64(f.Messages) / f.Took.Seconds(), p99: µs(f.P99)}, nil
		} else if attempt == attempts {
			return turn{}, err
		}
		fmt.Fprintf(os.Stderr, "\n%s: repeating a turn: %v\n", e, err)
	}
}

// await polls until check has returned nil for the duration stable. It returns the last error on timeout.
func await(stable time.Duration, check func() error) error {
	began := time.Now()
	for since := began; ; time.Sleep(100 * time.Millisecond) {
		err := check()
		switch {
		case err == nil && time.Since(since) >= stable:
			return nil
		case err != nil && time.Since(began) > patient:
			return fmt.Errorf("after %s: %w", patient, err)
		case err != nil:
			since = time.Now()
		}
	}
}

// settle is how long a cluster must be healthy after a start or restart. Drover adds standbys one after the other, so
// it can look complete between two of them.
const settle = 2 * time.Second

// replication is the section -replication, with its flags.
type replication struct {
	binaries    []string
	contestants *regexp.Regexp
	kills       int
}

func (r *replication) addFlags() {
	flag.Func("drover", "with -replication or -services: the `[label=]path` of a drover binary; with -replication, "+
		"repeat it to compare the first with others (default: build this checkout)", func(s string) error {
		r.binaries = append(r.binaries, s)
		return nil
	})
	flag.Func("contestants", "with -replication: run only those whose name matches this `expression`, such as "+
		"'standby [01]|etcd'", func(s string) (err error) {
		r.contestants, err = regexp.Compile(s)
		return err
	})
	flag.IntVar(&r.kills, "kills", clusterSize, "with -replication: how many failovers to measure per contestant")
}

func (r *replication) run(o options, out table) (err error) {
	// The disk baseline refuses a temporary directory that is in memory.
	_, _, stop, err := startDisk(settings{})
	if err != nil {
		return err
	}
	if err := stop(); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "drover-bench")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	all, err := r.entrants(dir, out)
	if err != nil {
		return err
	}
	for _, e := range all {
		fmt.Fprintf(os.Stderr, "%s starting %s\n", time.Now().Format(time.TimeOnly), e)
		defer e.stop()
		if err := e.prepare(dir); err != nil {
			return fmt.Errorf("%s: %w", e, err)
		}
	}
	if err := await(settle, func() error {
		for _, e := range all {
			if err := e.healthy(); err != nil {
				return fmt.Errorf("%s: %w", e, err)
			}
		}
		return nil
	}); err != nil {
		return err
	}
	loads := o.loads("replication", writes)
	results := make([][][]turn, len(loads))
	for i, l := range loads {
		if results[i], err = contest(l, o.rounds, all...); err != nil {
			return err
		}
	}
	fmt.Fprintln(os.Stderr)
	if len(loads) > 0 {
		out.writes(all, loads, results)
		out.ratios(all, loads, results)
	}
	return failovers(all, r.kills, out)
}

// prepare starts a cluster and writes every key once.
func (e *entrant) prepare(dir string) error {
	own, err := os.MkdirTemp(dir, "cluster")
	if err != nil {
		return err
	}
	if err := e.start(own); err != nil {
		return err
	}
	if err := await(0, e.healthy); err != nil {
		return err
	}
	return load{Entities: most, Callers: 64}.wake(e)
}

// entrants lists the selected contestants that are installed.
func (r *replication) entrants(dir string, out table) (selected []*entrant, err error) {
	binaries := r.binaries
	if len(binaries) == 0 {
		program, err := buildDrover(dir)
		if err != nil {
			return nil, err
		}
		binaries = []string{"Drover=" + program}
	}
	var all []*entrant
	for i, binary := range binaries {
		label, program, labelled := strings.Cut(binary, "=")
		if !labelled {
			label, program = "Drover", binary
			if i > 0 {
				label = fmt.Sprint("Drover ", i+1)
			}
		}
		some, err := droverEntrants(label, program)
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	for _, peer := range []func() ([]*entrant, error){redisEntrants, etcdEntrants} {
		some, err := peer()
		if err != nil {
			fmt.Fprintf(out, "\n%v.\n", err)
		}
		all = append(all, some...)
	}
	for _, e := range all {
		if r.contestants == nil || r.contestants.MatchString(e.name) {
			selected = append(selected, e)
		}
	}
	if len(selected) == 0 {
		return nil, fmt.Errorf("-contestants matches none of %q", all)
	}
	return selected, nil
}

// leftOut explains how to install a peer that cannot be run.
func leftOut(peer, pkg string, cause error) error {
	return fmt.Errorf("%s is left out (%w): run `micromamba create -p DIR -c conda-forge %s` and add DIR/bin to PATH",
		peer, cause, pkg)
}
