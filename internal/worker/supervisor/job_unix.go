//go:build unix

package supervisor

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/sharding"
)

const (
	// guardScript waits for the end of its input, and then kills a process group.
	guardScript = `trap "" HUP INT TERM; read _; kill -s KILL -- "-$0"`
	maxOutput   = 16 << 20
)

// job is a job in the supervisor.
type job struct {
	Program
	Times
	result Result
	output func() []byte // if it is captured

	pid     int              // of the program and its group; 0 before the start, and -1 if that has failed
	guard   int              // the PID of the guard, or 0
	exited  bool             // the program has, but others may be left
	emptied bool             // the group has, so its ID may belong to another
	limit   sharding.Instant // if not 0, an earlier Kill that no order changes
	retry   sharding.Instant // if not 0, an earlier attempt has failed, and the next waits until then
	giveUp  sharding.Instant // the limit of all attempts of a job with a Start
	termed  map[int]bool     // what has had SIGTERM, as kill(2) names it
}

func (j *job) start(lifeline *os.File) {
	j.termed = map[int]bool{}
	if j.Start != 0 && j.giveUp == 0 {
		j.giveUp = sys.Now().Add(CommandTimeout)
	}
	j.limit = j.giveUp
	mark(j.result.ID)
	err := j.spawn()
	if err != nil {
		j.pid, j.exited, j.emptied, j.result.Failure = -1, true, true, err.Error()
		return
	}
	guard := exec.CommandContext(context.Background(), "/bin/sh", "-c", guardScript, strconv.Itoa(j.pid))
	guard.Stdin, guard.SysProcAttr = lifeline, &syscall.SysProcAttr{Setpgid: true}
	j.guard, _ = release(guard) // an image may have no shell
}

func (j *job) spawn() (err error) {
	cmd := exec.CommandContext(context.Background(), j.Command[0], j.Command[1:]...)
	cmd.Env = append(os.Environ(), j.Env...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = os.Stdout, os.Stderr, &syscall.SysProcAttr{Setpgid: true}
	if len(j.Input) > 0 {
		r, w, err := os.Pipe()
		if err != nil {
			return err
		}
		defer r.Close()
		cmd.Stdin = r
		go func(input []byte) {
			defer w.Close()
			_, _ = w.Write(input) // the program need not read it
		}(j.Input)
	}
	if j.Capture {
		r, w, err := os.Pipe()
		if err != nil {
			return err
		}
		defer w.Close()
		cmd.Stdout, j.output = w, capture(r)
	}
	j.pid, err = release(cmd)
	return err
}

// release starts a process that the supervisor reaps itself, and returns its PID.
func release(cmd *exec.Cmd) (int, error) {
	err := cmd.Start()
	if err != nil {
		return 0, err
	}
	pid := cmd.Process.Pid
	return pid, cmd.Process.Release()
}

// capture reads a pipe. Its result is called once the job has ended.
func capture(r *os.File) func() []byte {
	read := sync.OnceValue(func() []byte {
		defer r.Close()
		output, _ := io.ReadAll(io.LimitReader(r, maxOutput))
		return output
	})
	go read()
	return func() []byte {
		_ = r.SetReadDeadline(time.Now().Add(time.Second)) // a process that has escaped may still have the pipe
		return read()
	}
}

// reaped notes the end of the program or of its guard.
func (j *job) reaped(pid int, status syscall.WaitStatus) {
	if pid == j.guard {
		j.guard = 0
	}
	if pid != j.pid {
		return
	}
	j.exited = true
	switch {
	case status.Signaled():
		j.result.Failure = "signal: " + status.Signal().String()
	case status.ExitStatus() != 0:
		j.result.Failure = fmt.Sprint("exit status ", status.ExitStatus())
	}
	if !j.result.Due {
		j.limit = sys.Now().Add(leftoverTimeout)
	}
}

// advance sends the signals that are due, and reports whether the job has ended.
func (j *job) advance(now sharding.Instant, strays func() map[uint64][]int) bool {
	overdue := now >= j.Kill || j.limit != 0 && now >= j.limit
	var targets []int
	if !j.result.Due && !j.exited && (overdue || now >= j.Term) {
		j.result.Due = true
		if j.Term != 0 && j.limit == 0 { // a late renewal cannot undo SIGTERM, so it must not postpone the end
			j.limit = j.Kill
		}
		targets = j.descendantsInOtherGroups()
	}
	if !j.result.Due && !j.exited {
		return false
	}
	if j.pid == 0 {
		j.result.Failure = "it was not started in time"
		return true
	}
	j.emptied = j.emptied || j.exited && syscall.Kill(-j.pid, 0) == syscall.ESRCH
	if j.emptied && j.guard != 0 {
		_ = syscall.Kill(j.guard, syscall.SIGKILL)
		j.guard = 0
	}
	targets = append(targets, strays()[j.result.ID]...)
	if !j.Capture { // an orphan of an unknown job may work for this one; a check does no work
		targets = append(targets, strays()[0]...)
	}
	if !j.emptied {
		targets = append(targets, -j.pid)
	}
	for _, target := range targets {
		j.result.Leftovers = j.result.Leftovers || j.exited
		switch {
		case overdue:
			_ = syscall.Kill(target, syscall.SIGKILL)
		case !j.termed[target]:
			j.termed[target] = true
			_ = syscall.Kill(target, syscall.SIGTERM)
			_ = syscall.Kill(target, syscall.SIGCONT)
		}
	}
	return len(targets) == 0 && !j.repeat(now)
}

func (j *job) descendantsInOtherGroups() (others []int) {
	if j.pid == 0 {
		return nil
	}
	for all := children(j.pid); len(all) > 0; all = append(all[1:], children(all[0])...) {
		if group, err := syscall.Getpgid(all[0]); err == nil && group != j.pid {
			others = append(others, all[0])
		}
	}
	return others
}

// repeat prepares another attempt if the job needs one, and reports whether it does.
func (j *job) repeat(now sharding.Instant) bool {
	retry := now.Add(retryInterval)
	if j.result.Failure == "" || j.result.Due || retry >= j.giveUp {
		return false
	}
	*j = job{Program: j.Program, Times: j.Times, result: Result{ID: j.result.ID}, retry: retry, giveUp: j.giveUp}
	return true
}
