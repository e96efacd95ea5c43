// Command node compares a node of Drover with its peers: its entities with protoactor-go's, on another node and in
// the same process, and its HTTP with a bare server of net/http. With -state it compares counters that keep their
// values with those in Redis and in PostgreSQL. With -growth it measures Drover alone, with up to 100 000 shards.
// With -replication it compares replicated writes with Redis and etcd, and with -failover the outage after a fault
// with etcd's.
// With -services it compares counters in TypeScript, Python and modules with the built-in one, workerd and Restate, and
// measures shadows, routing, watches and the Go client's batches.
// With -overload it offers up to ten times the capacity, open loop, and plots the replies that come in time.
// It is in the module bench, so that nothing else depends on protoactor-go.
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
	if len(os.Args) == 3 && os.Args[1] == "as" {
		err = serve(os.Args[2], os.Stdin, os.Stdout)
	} else {
		err = measureAll()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func measureAll() error {
	var o options
	flag.IntVar(&o.rounds, "rounds", 15, "how often each side takes its turn with each load")
	flag.DurationVar(&o.turn, "turn", 200*time.Millisecond, "how long a turn is")
	only := flag.String("only", "", "measure only what this `expression` matches: one process, another node: tells, …")
	shards := flag.Bool("growth", false, "measure what up to 100 000 shards cost, instead; takes some minutes")
	kept := flag.Bool("state", false, "compare state that survives with Redis and PostgreSQL, instead, "+
		"on the disk of the temporary directory (TMPDIR)")
	flag.StringVar(&o.profiles, "profiles", "", "write CPU profiles of Drover's turns into this `directory`")
	replicated := flag.Bool("replication", false, "compare replicated writes with Redis and etcd, "+
		"instead, on the disk of the temporary directory (TMPDIR)")
	var r replication
	r.addFlags()
	failing := flag.Bool("failover", false, "compare the gap in writes after a fault with etcd's, instead, on the "+
		"disk of the temporary directory (TMPDIR)")
	var f failover
	f.addFlags()
	served := flag.Bool("services", false, "measure services and clients, instead, on the disk of the temporary "+
		"directory (TMPDIR), with turns of "+serviceTurn.String()+"; -only matches 'SECTION: SIDE: LOAD', with the "+
		"sections counters, logs, shadow, routing, watch and pipeline")
	var s services
	s.addFlags()
	overloaded := flag.Bool("overload", false, "measure replies in time against offered load, instead, on the disk "+
		"of the temporary directory (TMPDIR); -only matches the sections service, writes, etcd and waiting")
	var v overload
	v.addFlags()
	flag.Parse()
	if o.rounds < 1 || o.turn < time.Millisecond {
		return errors.New("it takes 1 round and 1ms at least")
	}
	var err error
	if o.only, err = regexp.Compile(*only); err != nil {
		return err
	}
	switch {
	case *shards:
		return report(o, growth)
	case *kept:
		return report(o, state, opening)
	case *replicated:
		return report(o, r.run)
	case *failing:
		return f.run(&r)
	case *overloaded:
		return v.run(o.only, r.binaries)
	case *served:
		if !isSet("turn") {
			o.turn = serviceTurn
		}
		return s.run(o, r.binaries)
	}
	return report(o, anotherNode, oneProcess, overHTTP, startAndEnd)
}

func isSet(name string) (set bool) {
	flag.Visit(func(f *flag.Flag) { set = set || f.Name == name })
	return set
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
