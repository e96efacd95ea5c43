// Package launch runs a service on a free loopback port, and other programs, for the command line and for tests.
package launch

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"sync"
	"time"
)

// Config describes the process.
type Config struct {
	Command []string // the program and its arguments; no shell reads them
	Dir     string
	Env     []string  // added to the environment
	Output  io.Writer // gets the lines of stderr and stdout, apart from that with the URL; nil discards them
}

// Process is a running program.
type Process struct {
	URL string // of a service

	cmd    *exec.Cmd
	killed sync.Once // the ID of its group may be reused afterwards
	exited chan struct{}
	err    error // set before exited is closed

	awaitGuard func()
}

// Start runs a service with HOST=127.0.0.1 and PORT=0, and waits until it prints "listening on URL" or ctx ends.
func Start(ctx context.Context, c Config) (*Process, error) {
	c.Env = append([]string{"HOST=127.0.0.1", "PORT=0"}, c.Env...)
	out := &output{url: make(chan string, 1)}
	p, err := spawn(c, out)
	if err != nil {
		return nil, err
	}
	const wanted = `"listening on http://127.0.0.1:PORT"`
	select {
	case p.URL = <-out.url:
		return p, nil
	case <-p.exited:
		p.Stop()
		return nil, fmt.Errorf("%s ended (%s) before it printed %s", c.Command[0], p.cmd.ProcessState, wanted)
	case <-ctx.Done():
		p.Stop()
		return nil, fmt.Errorf("%s has not printed %s: %w", c.Command[0], wanted, ctx.Err())
	}
}

// Spawn starts any other program.
func Spawn(c Config) (*Process, error) { return spawn(c, &output{found: true}) }

// Run runs a program to its end, or until ctx ends. It leaves none of its children.
func Run(ctx context.Context, c Config) error {
	p, err := Spawn(c)
	if err != nil {
		return err
	}
	defer p.Stop()
	return p.Wait(ctx)
}

func spawn(c Config, out *output) (*Process, error) {
	cmd := exec.CommandContext(context.Background(), c.Command[0], c.Command[1:]...) // Stop ends it
	out.to = c.Output
	if out.to == nil {
		out.to = io.Discard
	}
	cmd.Dir, cmd.Env = c.Dir, append(os.Environ(), c.Env...)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = out, out, time.Second
	inOwnGroup(cmd)
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process{cmd: cmd, exited: make(chan struct{}), awaitGuard: guard(cmd.Process)}
	go func() {
		p.err = cmd.Wait()
		_, _ = out.to.Write(out.line)
		close(p.exited)
	}()
	return p, nil
}

// PID returns the ID of the process.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Wait returns once the process has ended, with an error unless it has succeeded, or once ctx ends.
func (p *Process) Wait(ctx context.Context) error {
	select {
	case <-p.exited:
		return p.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Ended reports whether the process has ended.
func (p *Process) Ended() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// Signal sends a signal to the process alone, if it still runs.
func (p *Process) Signal(s os.Signal) { _ = p.cmd.Process.Signal(s) }

// Interrupt does what Ctrl-C would, if the process still runs.
func (p *Process) Interrupt() {
	if !p.Ended() {
		interrupt(p.cmd.Process)
	}
}

// Stop kills the process and, on Unix, its children. It returns once the process has ended.
func (p *Process) Stop() {
	p.killed.Do(func() {
		kill(p.cmd.Process)
		p.awaitGuard()
	})
	<-p.exited
}

var listening = regexp.MustCompile(`listening on (http://(?:127\.0\.0\.1|localhost):\d+\S*)`)

// maxLine bounds what output holds back while it waits for the end of a line.
const maxLine = 4096

// output looks for the URL and passes everything else on. Package exec calls Write from one goroutine.
type output struct {
	to    io.Writer
	url   chan string
	found bool
	line  []byte
}

func (o *output) Write(b []byte) (int, error) {
	for part := range bytes.Lines(b) {
		if o.line = append(o.line, part...); part[len(part)-1] != '\n' && len(o.line) < maxLine {
			break
		}
		if m := listening.FindSubmatch(o.line); m != nil && !o.found {
			o.found = true
			o.url <- string(m[1])
		} else {
			_, _ = o.to.Write(o.line) // a closed terminal must not block the service
		}
		o.line = o.line[:0]
	}
	return len(b), nil
}
