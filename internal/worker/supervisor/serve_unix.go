//go:build unix

package supervisor

import (
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/sharding"
)

const (
	// maxSleep bounds how late a job ends after a suspension, during which Go's timers stand still.
	maxSleep = 20 * time.Millisecond
	// leftoverTimeout is the time from SIGTERM to SIGKILL for what a program leaves behind when it ends by itself.
	leftoverTimeout = time.Second
	retryInterval   = 200 * time.Millisecond
	resultsFD       = 3
)

func startDetached(command []string, files []*os.File) (*os.Process, error) {
	// In a session of its own, it gets neither Ctrl-C nor Ctrl-Z.
	return os.StartProcess(command[0], command, &os.ProcAttr{
		Env: slices.DeleteFunc(os.Environ(), isToken), Files: files, Sys: &syscall.SysProcAttr{Setsid: true},
	})
}

// isToken reports whether an entry of the environment gives the worker's token. No program needs that, and with it one
// could join the type and read the data of any name.
func isToken(entry string) bool {
	name, _, _ := strings.Cut(entry, "=")
	return name == "DROVER_TOKEN" || name == "DROVER_TOKEN_FILE"
}

func resume(p *os.Process) { _ = p.Signal(syscall.SIGCONT) }

// server is the state of a supervisor. One goroutine owns it, and never waits for a pipe.
type server struct {
	jobs     []*job // in the order of their arrival
	byID     map[uint64]*job
	byPID    map[int]*job // by the PIDs of programs and guards that have not been reaped
	lifeline *os.File     // for guards: it ends with this process

	results *gob.Encoder
	writing sync.Mutex
	writers sync.WaitGroup
}

// Serve is the supervisor. It returns when the client and all jobs have ended.
func Serve() error {
	var pipe syscall.Stat_t
	err := syscall.Fstat(resultsFD, &pipe)
	if err != nil || pipe.Mode&syscall.S_IFMT != syscall.S_IFIFO {
		return errors.New("only drover worker run can start a supervisor")
	}
	syscall.CloseOnExec(resultsFD)
	lifeline, other, err := os.Pipe()
	if err != nil {
		return err
	}
	defer other.Close()
	adoptOrphans()
	// Programs would inherit ignored signals.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM, syscall.SIGPIPE)
	exits := make(chan os.Signal, 1)
	signal.Notify(exits, syscall.SIGCHLD)

	s := &server{
		byID: map[uint64]*job{}, byPID: map[int]*job{}, lifeline: lifeline,
		results: gob.NewEncoder(os.NewFile(resultsFD, "results")),
	}
	defer s.writers.Wait()
	orders, timer, postponeResume := readOrders(), time.NewTimer(0), newResumer(resumeInterval)
	for orders != nil || len(s.jobs) > 0 {
		postponeResume()
		select {
		case o, open := <-orders:
			if !open {
				orders = nil
				s.close(sys.Now())
				break
			}
			s.take(o)
			if len(orders) > 0 { // a renewal may be among them
				continue
			}
		case <-exits:
		case <-timer.C:
		}
		timer.Reset(s.step())
	}
	return nil
}

func readOrders() chan order {
	orders := make(chan order, 1<<14)
	go func() {
		defer close(orders)
		for decoder := gob.NewDecoder(os.Stdin); ; {
			var o order
			if decoder.Decode(&o) != nil {
				return
			}
			orders <- o
		}
	}()
	return orders
}

func (s *server) take(o order) {
	if o.Program != nil {
		j := &job{Program: *o.Program, result: Result{ID: o.ID}}
		s.jobs, s.byID[o.ID] = append(s.jobs, j), j
	}
	if j := s.byID[o.ID]; j != nil {
		j.Times = o.Times
	}
}

// close starts the jobs that wait for their time, and ends all others.
func (s *server) close(now sharding.Instant) {
	for _, j := range s.jobs {
		j.Start = min(j.Start, now)
		if j.Start == 0 {
			j.Term, j.Kill = min(j.Term, now), min(j.Kill, now.Add(closeTimeout))
		}
	}
}

// step does what is due, and returns the time until the next step. It starts at most one job, so that a thousand starts
// delay no signal.
func (s *server) step() time.Duration {
	s.reap()
	now, strays := sys.Now(), sync.OnceValue(s.strays)
	s.jobs = slices.DeleteFunc(s.jobs, func(j *job) bool {
		ended := j.advance(now, strays)
		if ended {
			delete(s.byID, j.result.ID)
			s.report(j)
		}
		return ended
	})
	busy := slices.ContainsFunc(s.jobs, func(j *job) bool { return j.Serial && j.pid != 0 })
	isDue := func(j *job) bool { return j.pid == 0 && max(j.Start, j.retry) <= now && (!j.Serial || !busy) }
	next := slices.IndexFunc(s.jobs, func(j *job) bool { return j.Capture && isDue(j) }) // a check has little time
	if next < 0 {
		next = slices.IndexFunc(s.jobs, isDue)
	}
	if next < 0 {
		return maxSleep
	}
	j := s.jobs[next]
	if sys.Now() < j.Term {
		j.start(s.lifeline)
		for _, pid := range []int{j.pid, j.guard} {
			if pid > 0 {
				s.byPID[pid] = j
			}
		}
	}
	return 0
}

// reap collects the processes that have ended, including orphans.
func (s *server) reap() {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		if err != nil || pid <= 0 {
			return
		}
		if j := s.byPID[pid]; j != nil {
			delete(s.byPID, pid)
			j.reaped(pid, status)
		}
	}
}

// strays returns the orphans that are outside the group of any job, by the ID of their job. Those of 0 have lost it.
func (s *server) strays() map[uint64][]int {
	groups, strays := map[int]bool{}, map[uint64][]int{}
	for _, j := range s.byID {
		groups[j.pid] = true
	}
	for _, pid := range children(os.Getpid()) {
		if s.byPID[pid] != nil {
			continue
		}
		group, _ := syscall.Getpgid(pid)
		if groups[group] {
			continue
		}
		id := jobOf(pid)
		if s.byID[id] == nil {
			id = 0
		}
		strays[id] = append(strays[id], pid)
	}
	return strays
}

func (s *server) report(j *job) {
	s.writers.Go(func() {
		if j.output != nil {
			j.result.Output = j.output()
		}
		s.writing.Lock()
		defer s.writing.Unlock()
		err := s.results.Encode(j.result)
		if err != nil && j.Start != 0 && j.pid != 0 && j.result.Failure != "" { // no client is left to say so
			fmt.Fprintf(os.Stderr, "drover: %q has failed: %s\n", j.Command[0], j.result.Failure)
		}
	})
}
