package dev

import (
	"bytes"
	"fmt"
	"io"
	"sync"
)

// console is the one log of a session. Its own messages go to status, and the lines of other programs to log.
type console struct {
	mu          sync.Mutex
	status, log io.Writer
}

func (c *console) say(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fmt.Fprintf(c.status, format+"\n", args...)
}

// outputOf returns a writer for the whole lines of a program, which it labels with a name.
func (c *console) outputOf(name string) io.Writer {
	return writerFunc(func(line []byte) {
		c.mu.Lock()
		defer c.mu.Unlock()
		fmt.Fprintf(c.log, "[%s] %s\n", name, bytes.TrimRight(line, "\r\n"))
	})
}

// writerFunc is a writer that never fails, and ignores empty writes.
type writerFunc func([]byte)

func (f writerFunc) Write(b []byte) (int, error) {
	if len(b) > 0 {
		f(b)
	}
	return len(b), nil
}
