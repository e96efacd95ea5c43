package main

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// A Redis write counts only if WAITAOF reports the primary and every replica.
func TestRedisWriteNeedsAllReplicas(t *testing.T) {
	c := &redisCluster{replicas: 2}
	c.connect("")
	for reply, acknowledged := range map[string]bool{
		":5\r\n:2\r\n*2\r\n:1\r\n:2\r\n":       true,
		":5\r\n:2\r\n*2\r\n:1\r\n:1\r\n":       false,
		":5\r\n:2\r\n*2\r\n:0\r\n:2\r\n":       false,
		":5\r\n:2\r\n-ERR unknown command\r\n": false,
		"-MISCONF\r\n:2\r\n*2\r\n:1\r\n:2\r\n": false,
	} {
		client, server := net.Pipe()
		go io.Copy(io.Discard, server)
		err := c.exchange(&connection{client, bufio.NewReader(strings.NewReader(reply))}, 0)
		if (err == nil) != acknowledged {
			t.Errorf("reply %q: error %v", reply, err)
		}
		client.Close()
	}
}

// A write that hangs on the dead server must not delay the next attempt, and a failed one must not end the outage.
func TestFirstSuccess(t *testing.T) {
	refused := errors.New("refused")
	var attempts atomic.Int32
	var hung atomic.Value
	err := firstSuccess(func(ctx context.Context) error {
		switch attempts.Add(1) {
		case 1:
			<-ctx.Done()
			hung.Store(ctx.Err().Error())
			return ctx.Err()
		case 2:
			return refused
		}
		return nil
	}, time.Minute)
	if err != nil || attempts.Load() < 3 || hung.Load() != context.Canceled.Error() {
		t.Errorf("error %v after %d attempts; the first ended with %v", err, attempts.Load(), hung.Load())
	}
	if err := firstSuccess(func(context.Context) error { return refused }, 50*time.Millisecond); err == nil {
		t.Error("a refused write counts as acknowledged")
	}
}
