package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/base/sys"
)

// Calls a second beside each load.
const (
	lightRate    = 20
	operatorRate = 4
)

// overload is the command overload, with its flags.
type overload struct {
	factors []float64
	seconds int
	plain   bool
	plot    string

	dir                  string
	serverCPU, callerCPU int
}

// curve is what one system did at each load.
type curve struct {
	name     string
	capacity float64 // replies a second
	steps    []overloadStep
}

type overloadStep struct {
	factor                 float64
	sent, replies          float64 // a second
	heavy, light, operator tally
	serverLoad, callerLoad float64 // shares of a processor
	change                 vitals  // underReplicated is its peak
	unobserved             bool    // some metrics could not be read
	memory                 int     // MiB
	recovery               int     // seconds
}

func (v *overload) addFlags() {
	v.factors = []float64{0.5, 1, 2, 5, 10}
	flag.Func("factors", "the loads, as a `list` of multiples of the capacity (default 0.5,1,2,5,10)",
		func(list string) error {
			v.factors = nil
			for word := range strings.SplitSeq(list, ",") {
				factor, err := strconv.ParseFloat(word, 64)
				if valid := err == nil && factor >= 0.1 && factor <= 100; !valid {
					return fmt.Errorf("%q is not a number from 0.1 to 100", word)
				}
				v.factors = append(v.factors, factor)
			}
			slices.Sort(v.factors)
			return nil
		})
	flag.IntVar(&v.seconds, "seconds", 10, "how long each load lasts")
	flag.BoolVar(&v.plain, "plain", false, "call Drover over HTTP/1.1 without retries, instead of "+
		"through the Go client")
	flag.StringVar(&v.plot, "plot", "", "write the plot to this SVG `file`")
}

func (v *overload) run(only *regexp.Regexp, binaries []string) (err error) {
	if v.seconds < 2 || !slices.ContainsFunc([]string{"service", "writes", "etcd", "waiting"}, only.MatchString) {
		return errors.New("-seconds must be at least 2, and -only must match service, writes, etcd or waiting")
	}
	cpus, err := allowedProcessors()
	if err != nil || len(cpus) < 2 {
		return errors.Join(errors.New("overload needs Linux and two processors"), err)
	}
	v.serverCPU, v.callerCPU = cpus[0], cpus[len(cpus)-1]
	_, _, stop, err := startDisk(settings{}) // refuses a temporary directory that is in memory
	if err != nil {
		return err
	}
	if err := stop(); err != nil {
		return err
	}
	if v.dir, err = os.MkdirTemp("", "drover-bench"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(v.dir)) }()
	var program string
	if len(binaries) > 0 {
		_, path, _ := strings.Cut(binaries[0], "=")
		program = cmp.Or(path, binaries[0])
	} else if program, err = buildDrover(v.dir); err != nil {
		return err
	}
	// The servers inherit these.
	if err := errors.Join(os.Setenv("GOMEMLIMIT", fmt.Sprint(memoryLimit, "MiB")), os.Unsetenv("GOGC"),
		os.Unsetenv("GOMAXPROCS")); err != nil {
		return err
	}
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(400)
	out := table{os.Stdout}
	fmt.Fprintf(out, "%s, steps of %d s, %s at the start.\n", machine(), v.seconds, machineLoad())
	if err := v.sections(only, program, out); err != nil {
		return err
	}
	fmt.Fprintf(out, "\n%s at the end.\n", machineLoad())
	return nil
}

func (v *overload) sections(only *regexp.Regexp, program string, out table) error {
	var curves []curve
	sweep := func(name string, t overloadTarget, callers ...int) error {
		return v.with(t, func() error {
			c, err := v.sweep(name, t, callers)
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			_, isDrover := t.(*droverTarget)
			out.curve(c, isDrover)
			curves = append(curves, c)
			return nil
		})
	}
	via := ", Go client"
	if v.plain {
		via = ", plain HTTP"
	}
	if only.MatchString("service") {
		t := newDroverTarget(program, v.plain)
		stop, err := t.serveSlowly()
		if err != nil {
			return err
		}
		defer stop()
		if err := sweep("Service"+via, t, 64); err != nil {
			return err
		}
	}
	if only.MatchString("writes") {
		if err := sweep("Replicated writes"+via, newDroverTarget(program, v.plain), 256, mostCallers); err != nil {
			return err
		}
	}
	if only.MatchString("etcd") {
		t := &etcdTarget{etcdCluster{workload: workload{size: documentSize}}}
		if found, err := etcdEntrants(t.workload); err != nil {
			fmt.Fprintf(out, "\n%v.\n", err)
		} else if err := sweep("etcd "+found[0].version, t, 256, mostCallers); err != nil {
			return err
		}
	}
	if len(curves) > 0 {
		fmt.Fprint(out, overloadLegend)
		if v.plot != "" {
			if err := os.WriteFile(v.plot, plotCurves(curves), 0o644); err != nil {
				return err
			}
		}
	}
	if !only.MatchString("waiting") {
		return nil
	}
	t := newDroverTarget(program, false)
	return v.with(t, func() error { v.waiting(t, out); return nil })
}

// with starts a cluster on the servers' processor, and measures it from the callers' processor.
func (v *overload) with(t overloadTarget, measure func() error) error {
	dir, err := os.MkdirTemp(v.dir, "cluster")
	if err != nil {
		return err
	}
	defer t.stop()
	if err := pin(v.serverCPU); err != nil {
		return err
	}
	if err := errors.Join(t.start(dir), pin(v.callerCPU)); err != nil {
		return err
	}
	if err := await(settle, t.healthy); err != nil {
		return err
	}
	closedLoop(t.heavy, 64, v.span()/4) // warms it up
	return measure()
}

func (v *overload) span() time.Duration { return time.Duration(v.seconds) * time.Second }

// sweep takes the best closed loop as the capacity, and then offers each multiple of it.
func (v *overload) sweep(name string, t overloadTarget, callers []int) (curve, error) {
	c := curve{name: name}
	closedLoop(t.heavy, callers[0], v.span()) // an empty store has nothing to compact, and is faster than it stays
	for _, n := range callers {
		rate, _ := closedLoop(t.heavy, n, v.span())
		c.capacity = max(c.capacity, rate)
	}
	if c.capacity == 0 {
		return c, errors.New("no call succeeded while the capacity was measured")
	}
	for _, factor := range v.factors {
		fmt.Fprintf(os.Stderr, "%s %s: %g × %.0f/s\n", time.Now().Format(time.TimeOnly), name, factor, c.capacity)
		c.steps = append(c.steps, v.step(t, factor, c.capacity))
	}
	return c, nil
}

func (v *overload) step(t overloadTarget, factor, capacity float64) overloadStep {
	unhealthy := awaitWithin(askTimeout, 0, t.healthy)
	if unhealthy != nil {
		fmt.Fprintln(os.Stderr, "the step begins with an unhealthy cluster:", unhealthy)
	}
	s := overloadStep{factor: factor}
	t.peakMemory()
	stopObserving := s.observe(t)
	began, serverTime, callerTime := time.Now(), t.processorTime(), sys.ProcessorTime()
	heavy, light, operator := newOpenLoop(began, t.heavy), newOpenLoop(began, t.light), newOpenLoop(began, t.operate)
	var beside sync.WaitGroup
	beside.Go(func() { light.offer(lightRate, 0, v.seconds); light.finish() })
	beside.Go(func() { operator.offer(operatorRate, 0, v.seconds); operator.finish() })
	heavy.offer(factor*capacity, 0, v.seconds)
	took := time.Since(began).Seconds()
	s.serverLoad = (t.processorTime() - serverTime).Seconds() / took
	s.callerLoad = (sys.ProcessorTime() - callerTime).Seconds() / took
	if factor > 1 {
		s.recovery = heavy.untilNormal(capacity/2, v.seconds)
	}
	heavy.finish()
	beside.Wait()
	stopObserving()
	s.memory = t.peakMemory()
	s.heavy, s.light, s.operator = heavy.sum(0, v.seconds), light.sum(0, v.seconds), operator.sum(0, v.seconds)
	// Until the first deadline, even a system that will collapse answers in time.
	skip := min(int(callDeadline/time.Second), v.seconds/2)
	steady, seconds := heavy.sum(skip, v.seconds), float64(v.seconds-skip)
	s.sent, s.replies = float64(steady.sent)/seconds, float64(steady.replies)/seconds
	return s
}

// observe reads the cluster's metrics every second, until stop is called.
func (s *overloadStep) observe(t overloadTarget) (stop func()) {
	first, err := t.vitals()
	if s.unobserved = err != nil; s.unobserved {
		return func() {}
	}
	read := func() {
		now, err := t.vitals()
		if err != nil {
			s.unobserved = true
			return
		}
		s.change = vitals{
			now.term - first.term, now.lapsed - first.lapsed, now.suspended - first.suspended,
			now.copied - first.copied, now.refused - first.refused, max(s.change.underReplicated, now.underReplicated),
		}
	}
	done := make(chan struct{})
	var observer sync.WaitGroup
	observer.Go(func() {
		for {
			select {
			case <-time.After(time.Second):
				read()
			case <-done:
				read()
				return
			}
		}
	})
	return func() { close(done); observer.Wait() }
}

// waiting compares the throughput of few and of many callers that wait for their replies.
func (v *overload) waiting(t overloadTarget, out table) {
	out.headAlone("Waiting callers", "Replicated writes of 4 kB through the Go client, closed loop.")
	var rates []float64
	for _, n := range []int{1000, 10_000} {
		fmt.Fprintf(os.Stderr, "%s %s callers\n", time.Now().Format(time.TimeOnly), count(n))
		rate, failures := closedLoop(t.heavy, n, v.span()*3/2)
		rates = append(rates, rate)
		out.figure(count(n)+" callers, writes/s", rate, 0)
		fmt.Fprintf(out, "| %s callers, failed calls | %s | | |\n", count(n), count(len(failures)))
		reportFailures(failures)
		out.figure(count(n)+" callers, peak MiB", float64(t.peakMemory()), -memoryLimit)
	}
	out.figure("throughput of 10 000 over 1 000", rates[1]/rates[0], 0.8)
}

// reportFailures says on standard error why calls have failed. Errors that differ only in numbers count as one.
func reportFailures(failures []error) {
	numbers, counts := regexp.MustCompile(`[0-9]+`), map[string]int{}
	for _, err := range failures {
		counts[numbers.ReplaceAllString(err.Error(), "N")]++
	}
	for _, text := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(os.Stderr, "%d calls: %s\n", counts[text], text)
	}
}
