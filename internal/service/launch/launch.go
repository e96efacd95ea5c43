// Package launch runs the process of a service on a free loopback port, for "drover service" and for tests.
package launch

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"time"
)

// Config describes the process.
type Config struct {
	Command []string // the program and its arguments; no shell reads them
	Dir     string
	Env     []string  // added to the environment
	Output  io.Writer // gets stderr, and stdout apart from the line with the URL; nil discards them
}

// Process is a running service.
type Process struct {
	URL string

	cmd    *exec.Cmd
	exited chan struct{}
}

// Start runs the command with HOST=127.0.0.1 and PORT=0, and waits until it prints "listening on URL" or ctx ends.
func Start(ctx context.Context, c Config) (*Process, error) {
	cmd := exec.CommandContext(context.WithoutCancel(ctx), c.Command[0], c.Command[1:]...) // Stop ends it
	out := &output{to: c.Output, url: make(chan string, 1)}
	if out.to == nil {
		out.to = io.Discard
	}
	cmd.Dir, cmd.Env = c.Dir, append(append(os.Environ(), "HOST=127.0.0.1", "PORT=0"), c.Env...)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = out, out, time.Second
	inOwnGroup(cmd)
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process{cmd: cmd, exited: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // ProcessState has the outcome
		_, _ = out.to.Write(out.line)
		close(p.exited)
	}()
	const wanted = `"listening on http://127.0.0.1:PORT"`
	select {
	case p.URL = <-out.url:
		return p, nil
	case <-p.exited:
		p.Stop()
		return nil, fmt.Errorf("%s ended (%s) before it printed %s", c.Command[0], cmd.ProcessState, wanted)
	case <-ctx.Done():
		p.Stop()
		return nil, fmt.Errorf("%s has not printed %s: %w", c.Command[0], wanted, ctx.Err())
	}
}

// Stop kills the process and, on Unix, its children. It returns once the process has ended.
func (p *Process) Stop() {
	kill(p.cmd.Process)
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
