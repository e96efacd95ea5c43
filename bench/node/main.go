// Command node compares Drover with its peers. Run it without arguments for the list of benchmarks. It is in the module
// bench, so that nothing else depends on protoactor-go.
//
// Each side has processes of its own, on loopback, and the sides take turns in each round. A ratio is the median of
// the ratios of all rounds, so that whatever else the machine does meets both alike. What is printed can stand in
// docs/reference/performance.md as it is.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"
)

// mostCallers is the largest number of callers of a load.
const mostCallers = 1024

type options struct {
	rounds   int
	turn     time.Duration
	only     *regexp.Regexp
	profiles string
}

func main() {
	var err error
	switch {
	case len(os.Args) == 3 && os.Args[1] == "as":
		err = serve(os.Args[2], os.Stdin, os.Stdout)
	case len(os.Args) == 4 && os.Args[1] == "run" && os.Args[2] == "--config":
		err = runBoardNode(os.Args[3])
	default:
		err = measure(os.Args[1:])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// benchmark is a subcommand. prepare declares its flags, and returns the function that runs it.
type benchmark struct {
	name, summary string
	turn          time.Duration // the default of -turn
	prepare       func() func(options) error
}

const defaultTurn = 200 * time.Millisecond

// sections returns a benchmark's prepare, for sections without flags of their own.
func sections(list ...func(options, table) error) func() func(options) error {
	return func() func(options) error {
		return func(o options) error { return report(o, list...) }
	}
}

var benchmarks = []benchmark{
	{"messages", "entities beside protoactor-go's, and HTTP beside a bare net/http server", defaultTurn,
		sections(anotherNode, oneProcess, overHTTP, startAndEnd)},
	{"growth", "the cost of up to 100 000 shards; takes some minutes", defaultTurn, sections(growth)},
	{"state", "durable counters beside Redis and PostgreSQL", defaultTurn, sections(state, opening)},
	{"replication", "replicated writes beside Redis and etcd, or reads", defaultTurn, func() func(options) error {
		var r replication
		r.addFlags()
		flag.BoolVar(&r.reads, "reads", false, "measure linearizable reads instead of writes; Redis has none")
		return func(o options) error { return report(o, r.run) }
	}},
	{"failover", "the gap in writes after a fault, beside etcd's", defaultTurn, func() func(options) error {
		var r replication
		var f failover
		r.addFlags()
		f.addFlags()
		return func(options) error { return f.run(&r) }
	}},
	{"services", "services and clients beside workerd and Restate; -only matches 'SECTION: SIDE: LOAD', with the " +
		"sections counters, logs, shadow, routing, watch and pipeline", serviceTurn, func() func(options) error {
		var r replication
		var s services
		r.addBinaryFlag()
		s.addFlags()
		return func(o options) error { return s.run(o, r.binaries) }
	}},
	{"size", "a small change against the size of the state, beside etcd, PostgreSQL and workerd; -only matches " +
		"'changes: SIZE', entries and workerd", 800 * time.Millisecond, func() func(options) error {
		var s sizes
		s.addFlags()
		return s.run
	}},
	{"overload", "replies in time at up to ten times the capacity; -only matches the sections service, writes, etcd " +
		"and waiting", defaultTurn, func() func(options) error {
		var r replication
		var v overload
		r.addBinaryFlag()
		v.addFlags()
		return func(o options) error { return v.run(o.only, r.binaries) }
	}},
	{"workers", "4 096 workers with 100 000 shards, beside as many leases in etcd; -only drover leaves etcd out",
		defaultTurn, func() func(options) error {
			var w workers
			w.addFlags()
			return w.run
		}},
}

func measure(args []string) error {
	i := slices.IndexFunc(benchmarks, func(b benchmark) bool { return len(args) > 0 && b.name == args[0] })
	if i < 0 {
		usage := "usage: node BENCHMARK [FLAGS]. Data is written to the temporary directory (TMPDIR)."
		for _, b := range benchmarks {
			usage += fmt.Sprintf("\n  %-12s %s", b.name, b.summary)
		}
		return errors.New(usage)
	}
	var o options
	flag.IntVar(&o.rounds, "rounds", 15, "how often each side takes its turn with each load")
	flag.DurationVar(&o.turn, "turn", benchmarks[i].turn, "how long a turn is")
	only := flag.String("only", "", "measure only what this `expression` matches: one process, another node: tells, …")
	flag.StringVar(&o.profiles, "profiles", "", "write CPU profiles of Drover's turns into this `directory`")
	run := benchmarks[i].prepare()
	err := flag.CommandLine.Parse(args[1:])
	switch {
	case err != nil:
		return err
	case flag.NArg() > 0:
		return fmt.Errorf("unexpected argument %q: flags follow the name of one benchmark", flag.Arg(0))
	case o.rounds < 1 || o.turn < time.Millisecond:
		return errors.New("it takes 1 round and 1ms at least")
	}
	o.only, err = regexp.Compile(*only)
	if err != nil {
		return err
	}
	return run(o)
}

// report runs sections, between lines that describe the machine.
func report(o options, sections ...func(options, table) error) error {
	out := table{os.Stdout}
	fmt.Fprintf(out, "%s, %d rounds with turns of %s, %s at the start.\n", machine(), o.rounds, o.turn, machineLoad())
	for _, section := range sections {
		if err := section(o, out); err != nil {
			return err
		}
	}
	fmt.Fprintf(out, "\n%s at the end.\n", machineLoad())
	return nil
}

func machine() string {
	return fmt.Sprintf("%s, %d processors, %s/%s", runtime.Version(), runtime.NumCPU(), runtime.GOOS, runtime.GOARCH)
}

// machineLoad is how many processes want a processor, where the system says so.
func machineLoad() string {
	text, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return "load unknown"
	}
	return "load " + strings.Fields(string(text))[0]
}

// loads gives those of a section that were asked for.
func (o options) loads(section string, all []load) (some []load) {
	for _, l := range all {
		l.For = o.turn
		if o.only.MatchString(section + ": " + l.String()) {
			some = append(some, l)
		}
	}
	return some
}
