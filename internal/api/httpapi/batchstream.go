package httpapi

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
)

// A streamed batch is handled while its body still arrives, so one request can carry the calls of a longer time. It has
// one timeout, like any batch. A proxy may buffer the body, or drop it once the response has begun. So the node echoes
// blank lines, and a client sends no message before it has seen an echo.

const (
	streamHeader  = "Drover-Stream" // on the response to a batch: this node also takes streamed ones
	maxStreamLine = unbudgeted
	// Streams are offered if http.max_body is well above what the Go client puts into one.
	minStreamBody = 2 * moderate
	// A node that shuts down stops reading a stream within this time.
	streamRetireCheck = time.Second
	// The client of an interrupted stream has so long to read the last results.
	streamLinger = 500 * time.Millisecond
)

var takesStreams = []string{"true"}

// errStreamEnded is the result of the first line that the node has not read, whether or not the client has sent it.
var errStreamEnded = &problem.Error{
	Kind: problem.Unavailable,
	Detail: "the node has stopped reading the batch, because it timed out or stalled, its token has changed, or " +
		"the node is shutting down",
	Hint: "send this line and the following ones in another request",
}

var streamRoute = route{
	method:  http.MethodPost,
	pattern: "/batches/{type}",
	access:  client,
	traced:  true,
	sends:   true,
	summary: "Like POST /entities/{type}, but handle each line as it arrives, and echo blank lines",
	query:   []param{timeoutParam},
	headers: []param{routeParam, keysParam},
	body:    []media{{linesType, nil, "the lines of a batch, of up to 16 KiB each"}},
	status:  200,
	reply:   textOf(linesType),
	ownTime: true,
	duplex:  true,
	handle:  (*Server).streamedBatch,
}

// arrival is the lines that one read has brought. refusal is the result of the line after them.
type arrival struct {
	lines   [][]byte
	blank   bool
	refusal error
	cut     bool // the refusal ends the body
	last    bool // the body is complete
}

func (s *Server) streamedBatch(c *call) error {
	timeout, err := timeoutOf(c.query.Get("timeout"))
	if err != nil {
		return err
	}
	if err := refuseHeaderKey(c.r.Header); err != nil {
		return err
	}
	w := s.newResultWriter(c, maxBatchLines+1)
	defer w.queue.close()
	_ = w.control.EnableFullDuplex() // a writer of tests needs none
	// net/http cancels a request when a read fails. If the node has caused that, the client still wants its results.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.r.Context()), timeout)
	defer cancel()
	defer context.AfterFunc(s.base, cancel)()
	defer context.AfterFunc(c.r.Context(), func() {
		if !w.stoppedReading.Load() {
			cancel()
		}
	})()
	_ = w.control.SetReadDeadline(time.Now().Add(timeout + time.Second)) // likewise
	if c.r.Header.Get("Expect") != "" {
		_, _ = c.r.Body.Read(nil) // sends 100 Continue; an error comes again
	}
	if !s.retiring.Load() && !s.conns.crowded() {
		c.w.Header().Del("Connection")
	}
	w.begin()
	w.flush()

	arrivals := make(chan arrival)
	go w.readArrivals(arrivals)
	total, abandons, final := w.serveArrivals(ctx, arrivals)
	if !final.last && !final.cut { // a read may be under way
		w.stopReading()
		w.queue.add(total, nil, func() error { return errStreamEnded })
		total, w.missing = total+1, w.missing+1
	}
	for range arrivals { //nolint:revive // the body must not be read after the handler has returned
	}
	c.body.complete(s.maxBody)
	if w.answered = w.answered[:total]; !w.stream(ctx, timeout) {
		for _, abandon := range slices.Backward(abandons) { // an entity must not skip one line and start the next
			abandon()
		}
	}
	if !final.last {
		if w.flush(); final.cut { // closing a socket with unread data could discard the results
			c.drain()
		} else if w.stoppedReading.Load() && !w.broken {
			select {
			case <-time.After(streamLinger):
			case <-s.base.Done():
			}
		}
		panic(http.ErrAbortHandler) // closes the connection, so that the rest of the body is not read as a request
	}
	return nil
}

// serveArrivals sends messages and writes results until the body or ctx ends. total is the number of lines.
func (w *resultWriter) serveArrivals(
	ctx context.Context, arrivals <-chan arrival,
) (total int, abandons []func(), latest arrival) {
	deadline, _ := ctx.Deadline()
	tick := time.NewTicker(streamRetireCheck)
	defer tick.Stop()
	for idle := false; !w.broken; {
		if w.missing == 0 && !idle {
			w.call.conn.awaitClient(stallTimeout)
			idle, abandons = true, nil // they keep their messages in memory
		}
		select {
		case a, more := <-arrivals:
			idle = false
			w.call.conn.protect()
			if !more || !w.server.guard.stillAllows(w.call) {
				return total, abandons, latest
			}
			abandon, err := w.send(a.lines, total, max(time.Until(deadline), time.Millisecond))
			if err == nil {
				abandons = append(abandons, abandon)
			}
			count := len(a.lines)
			latest = a
			for i := 0; err != nil && i < count; i++ {
				w.queue.add(total+i, nil, func() error { return err })
			}
			if a.refusal != nil {
				w.queue.add(total+count, nil, func() error { return a.refusal })
				count++
			}
			if total, w.missing = total+count, w.missing+count; a.blank {
				w.text = append(w.text, '\n')
				w.write()
				w.flush()
			}
		case <-w.queue.ready:
			runtime.Gosched() // the other replies of the same commit are usually about to arrive
			w.writeQueued()
			w.flush()
		case <-tick.C:
			if w.server.retiring.Load() || !w.server.guard.stillAllows(w.call) {
				return total, abandons, latest
			}
		case <-ctx.Done():
			return total, abandons, latest
		}
	}
	return total, abandons, latest
}

// readArrivals closes arrivals when the body ends, fails or exceeds a limit. An incomplete line of a failed body is
// dropped. Once the node has no memory for the body, each further line is refused, so that its caller can retry it.
func (w *resultWriter) readArrivals(arrivals chan<- arrival) {
	defer close(arrivals)
	r := bufio.NewReaderSize(w.call.r.Body, maxStreamLine)
	var a arrival
	overloaded := false
	for count, size := 0, int64(0); ; {
		line, err := r.ReadSlice('\n')
		if size += int64(len(line)); count == 0 {
			line = bytes.TrimPrefix(line, []byte("\ufeff"))
		}
		switch text := bytes.TrimSpace(line); {
		case errors.Is(err, bufio.ErrBufferFull):
			a.refusal = streamTooLarge(fmt.Sprintf("the line and its newline exceed %d bytes", maxStreamLine))
		case err != nil && !errors.Is(err, io.EOF):
		case size > w.server.maxBody:
			a.refusal = streamTooLarge(fmt.Sprintf("the body exceeds http.max_body, %d bytes", w.server.maxBody))
		case len(text) == 0:
			a.blank = a.blank || err == nil
		case count == maxBatchLines:
			a.refusal = streamTooLarge(fmt.Sprintf("the batch has more than %d lines", maxBatchLines))
		case overloaded || !w.reserveBody(size):
			a.refusal, overloaded, count = errOverloaded, true, count+1
		default:
			a.lines, count = append(a.lines, bytes.Clone(text)), count+1
		}
		a.cut = a.refusal != nil && !errors.Is(a.refusal, errOverloaded)
		ended := err != nil || a.cut
		if buffered, _ := r.Peek(r.Buffered()); ended || a.refusal != nil || bytes.IndexByte(buffered, '\n') < 0 {
			a.last = errors.Is(err, io.EOF)
			arrivals <- a
			a = arrival{}
		}
		if ended {
			return
		}
	}
}

// reserveBody makes the call's reservation cover a body of that size.
func (w *resultWriter) reserveBody(size int64) bool {
	c := w.call
	if size <= unbudgeted || c.body != nil && size <= c.body.size {
		c.body.progress()
		return true
	}
	c.body.release()
	c.body = c.bodies.reserve(c.r.Context(), min(max(2*size, moderate), w.server.maxBody), stallTimeout, w.stopReading)
	return c.body != nil
}

func (w *resultWriter) stopReading() {
	w.stoppedReading.Store(true)
	_ = w.control.SetReadDeadline(time.Now())
}

func streamTooLarge(detail string) error {
	return &problem.Error{
		Kind: problem.TooLarge, Detail: detail, Hint: "send this line and the following ones in another request",
	}
}
