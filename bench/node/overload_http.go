package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/sharding"
)

const (
	// maxInFlight, for each node, keeps the generator within a limit of 20 000 descriptors.
	maxInFlight = 5000
	// maxIdle is shorter than the time after which a busy node may close an idle connection.
	maxIdle = 800 * time.Millisecond
)

// plainPool sends HTTP/1.1 requests to one node, each on a connection of its own, and never retries.
type plainPool struct {
	address  string
	inFlight atomic.Int64

	mu   sync.Mutex
	idle []idleConnection // the oldest first
}

type idleConnection struct {
	*connection
	since time.Time
}

func (p *plainPool) take(ctx context.Context) (*connection, error) {
	p.mu.Lock()
	for len(p.idle) > 0 && time.Since(p.idle[0].since) > maxIdle {
		_ = p.idle[0].Close() // it has no request in flight
		p.idle = p.idle[1:]
	}
	if last := len(p.idle) - 1; last >= 0 {
		defer p.mu.Unlock()
		conn := p.idle[last].connection
		p.idle = p.idle[:last]
		return conn, nil
	}
	p.mu.Unlock()
	tcp, err := (&net.Dialer{KeepAlive: -1}).DialContext(ctx, "tcp", p.address)
	if err != nil {
		return nil, err
	}
	_ = tcp.(*net.TCPConn).SetLinger(0) // only saves ports, which TIME_WAIT would hold
	return &connection{tcp, bufio.NewReaderSize(tcp, 1024)}, nil
}

func (p *plainPool) close() {
	for _, conn := range p.idle {
		_ = conn.Close() // it has no request in flight
	}
}

// ask sends a message to an entity, with the time that remains until the deadline of ctx.
func (p *plainPool) ask(ctx context.Context, typ, id string, message []byte) error {
	return p.do(ctx, message, func(left time.Duration) string {
		return fmt.Sprintf("POST /entities/%s/%s?timeout=%dms", typ, id, max(left.Milliseconds(), 1))
	})
}

// do sends a request whose method and path come from target. ctx must have a deadline.
func (p *plainPool) do(ctx context.Context, message []byte, target func(left time.Duration) string) error {
	defer p.inFlight.Add(-1)
	if p.inFlight.Add(1) > maxInFlight {
		return errUnsent
	}
	conn, err := p.take(ctx)
	if err != nil {
		return errUnsent
	}
	deadline, _ := ctx.Deadline()
	_ = conn.SetDeadline(deadline) // fails only if the write will
	request := net.Buffers{fmt.Appendf(nil, "%s HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\n"+
		"Content-Length: %d\r\n\r\n", target(time.Until(deadline)), len(message)), message}
	var r *http.Response
	if _, err = request.WriteTo(conn.Conn); err == nil {
		r, err = http.ReadResponse(conn.answers, nil)
	}
	if err == nil {
		_, err = io.Copy(io.Discard, r.Body)
	}
	if err != nil || r.Close {
		_ = conn.Close() // the result is known
	} else {
		p.mu.Lock()
		p.idle = append(p.idle, idleConnection{conn, time.Now()})
		p.mu.Unlock()
	}
	switch {
	case err != nil:
		return err
	case r.StatusCode == http.StatusServiceUnavailable:
		return sharding.ErrUnavailable
	case r.StatusCode >= http.StatusMultipleChoices:
		return fmt.Errorf("the node answers %s", r.Status)
	}
	return nil
}
