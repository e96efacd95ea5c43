package main

import (
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"
)

// writes are the loads of the replication benchmark. Each caller waits for an acknowledgement before its next write.
var writes = []load{{Callers: 1}, {Callers: 64}, {Callers: mostCallers}}

// workload is what the callers write.
type workload struct {
	keys int // that are chosen at random
	size int // of a value; 0: a write increments a counter

	replace bool // Drover gets replace, which does not reply with the value as put does
}

// value returns text of the workload's size that differs from call to call, and compresses little.
func (w workload) value() string {
	at := rand.IntN(len(noise()) - w.size)
	return noise()[at : at+w.size]
}

const maxValue = 64 << 10

var noise = sync.OnceValue(func() string {
	b := make([]byte, 16<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	return base64.RawURLEncoding.EncodeToString(b)
})

// deployment is a replicated system under test. Its servers are child processes; its clients run in this process.
type deployment interface {
	// start launches the servers, with their files in dir.
	start(dir string) error
	// healthy returns nil if all replicas are in sync.
	healthy() error
	// write makes one write and waits for its acknowledgement.
	write(caller, key int) error
	// processorTime returns what all servers have used so far, or 0 if the system does not tell.
	processorTime() time.Duration
	// stop kills the servers that were started.
	stop()
}

// linearizable is a deployment whose reads see every acknowledged write.
type linearizable interface {
	read(caller, key int) error
}

// entrant is a cluster with what the tables say about it.
type entrant struct {
	deployment
	name     string
	system   string // the name without the number of replicas
	standbys int    // replicas besides the one that takes the writes
	version  string
	ack      string // what an acknowledgement means
	keys     int
	reader   linearizable // if set, turns read from it instead of writing
}

func (e *entrant) String() string          { return e.name }
func (e *entrant) tell(int) error          { return errors.ErrUnsupported }
func (e *entrant) handled() (int64, error) { return 0, errors.ErrUnsupported }

func (e *entrant) ask(caller, _ int) error {
	if e.reader != nil {
		return e.reader.read(caller, rand.IntN(e.keys))
	}
	return e.write(caller, rand.IntN(e.keys))
}

// take measures one turn. It starts only when all replicas are in sync, and is repeated if one is missing at its end,
// because a cluster that has dropped a replica does less work.
func (e *entrant) take(l load, _ int) (turn, error) {
	const attempts = 3
	for attempt := 1; ; attempt++ {
		if err := await(0, e.healthy); err != nil {
			return turn{}, err
		}
		if c, is := e.deployment.(*droverCluster); is {
			if err := c.reconnect(l.Callers); err != nil {
				return turn{}, err
			}
		}
		before := e.processorTime()
		f, err := l.asks(e)
		if err != nil {
			return turn{}, err
		}
		cpu := µs(e.processorTime()-before) / float64(f.Messages)
		if err = e.healthy(); err == nil {
			return turn{rate: float64(f.Messages) / f.Took.Seconds(), p99: µs(f.P99), hostCPU: cpu}, nil
		} else if attempt == attempts {
			return turn{}, err
		}
		fmt.Fprintf(os.Stderr, "\n%s: repeating a turn: %v\n", e, err)
	}
}

// await polls until check has returned nil for the duration stable. It returns the last error on timeout.
func await(stable time.Duration, check func() error) error {
	return awaitWithin(patient, stable, check)
}

func awaitWithin(limit, stable time.Duration, check func() error) error {
	began := time.Now()
	for since := began; ; time.Sleep(100 * time.Millisecond) {
		err := check()
		switch {
		case err == nil && time.Since(since) >= stable:
			return nil
		case err != nil && time.Since(began) > limit:
			return fmt.Errorf("after %s: %w", limit, err)
		case err != nil:
			since = time.Now()
		}
	}
}

// settle is how long a cluster must be healthy after a start or restart. Drover adds standbys one after the other, so
// it can look complete between two of them.
const settle = 2 * time.Second

// replication is the command replication, with its flags.
type replication struct {
	binaries    []string
	contestants *regexp.Regexp
	reads       bool
	workload
}

func (r *replication) addFlags() {
	r.addBinaryFlag()
	r.addContestantsFlag()
	flag.IntVar(&r.keys, "keys", most, "how many keys the callers choose from")
	flag.IntVar(&r.size, "value-size", 0, "write values of so many `bytes` instead of adding to counters")
	flag.BoolVar(&r.replace, "replace", false, "write values with replace, which unlike put does not return them")
}

func (r *replication) addBinaryFlag() {
	flag.Func("drover", "the `[label=]path` of a drover binary; in replication, repeat it to compare the first with "+
		"others (default: this checkout)", func(s string) error {
		r.binaries = append(r.binaries, s)
		return nil
	})
}

func (r *replication) addContestantsFlag() {
	flag.Func("contestants", "run only those whose name matches this `expression`, such as 'standby [01]|etcd'",
		func(s string) (err error) {
			r.contestants, err = regexp.Compile(s)
			return err
		})
}

func (r *replication) run(o options, out table) (err error) {
	if r.keys < 1 || r.size < 0 || r.size > maxValue {
		return fmt.Errorf("-keys must be positive, and -value-size between 0 and %d", maxValue)
	}
	if r.reads && r.keys > most {
		return fmt.Errorf("with -reads, -keys can be at most %d, because no more are written beforehand", most)
	}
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
	for i := range writes {
		writes[i].Entities = r.keys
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
		out.throughput(all, loads, results)
		out.ratios(all, loads, results)
	}
	return nil
}

// prepare starts a cluster and writes every key once, up to the default number of keys.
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
	return load{Entities: min(e.keys, most), Callers: 64}.wake(inOrder{e})
}

// inOrder writes the keys that a load names.
type inOrder struct{ *entrant }

func (e inOrder) ask(caller, key int) error { return e.write(caller, key) }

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
		some, err := droverEntrants(label, program, r.workload)
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	for _, peer := range []func(workload) ([]*entrant, error){redisEntrants, etcdEntrants} {
		some, err := peer(r.workload)
		if err != nil {
			fmt.Fprintf(out, "\n%v.\n", err)
		}
		all = append(all, some...)
	}
	for _, e := range all {
		e.keys = r.keys
		if r.reads {
			reader, ok := e.deployment.(linearizable)
			if !ok {
				continue
			}
			e.reader, e.ack = reader, "a linearizable read"
		}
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
