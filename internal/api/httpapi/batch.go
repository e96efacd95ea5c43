package httpapi

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// A batch is read completely before any of it is sent, so a client may write its whole body before it reads. Results
// arrive on the data plane's goroutines and wait in a resultQueue. The handler writes all that wait at once.

const (
	linesType     = "application/x-ndjson"
	maxBatchLines = 10_000
)

// maxTracedLines keeps the trace of a batch small enough for a backend to store and show.
const maxTracedLines = 100

var batchRoutes = []route{{
	method:  http.MethodPost,
	pattern: "/entities/{type}",
	access:  client,
	traced:  true,
	sends:   true,
	summary: "Send up to 10000 messages as JSON lines, and stream one line with index, status and reply or problem " +
		"for each, in any order",
	query:    []param{timeoutParam},
	headers:  []param{routeParam, keysParam},
	body:     []media{{linesType, nil, `lines of {"id":…,"message":…,"key":…}; key is optional`}},
	status:   200,
	reply:    textOf(linesType),
	ownTime:  true,
	problems: []problem.Kind{problem.TooLarge, problem.UnknownType, problem.Unavailable},
	handle:   (*Server).batch,
}, streamRoute}

func (s *Server) batch(c *call) error {
	timeout, err := timeoutOf(c.query.Get("timeout"))
	if err != nil {
		return err
	}
	lines, err := s.readLines(c)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), c.timeLeft(timeout))
	defer cancel()
	defer s.conns.await(c.params[0])()
	w := s.newResultWriter(c, len(lines))
	defer w.queue.close()
	abandon, err := w.send(lines, 0, c.timeLeft(timeout))
	if err != nil {
		return s.withTypes(w.typ, err)
	}
	if w.missing = len(lines); s.maxBody >= minStreamBody {
		c.w.Header()[streamHeader] = takesStreams
	}
	if w.begin(); !w.stream(ctx, timeout) {
		abandon()
	}
	return nil
}

func (s *Server) newResultWriter(c *call, lines int) *resultWriter {
	w := &resultWriter{
		server: s, call: c, typ: sharding.TypeName(c.params[0]), control: http.NewResponseController(c.w),
		answered: make([]bool, lines),
	}
	w.queue = newResultQueue(c.replies, func() {
		_ = w.control.SetWriteDeadline(time.Now()) // a writer of tests has none
	})
	return w
}

// send sends the messages of some lines, whose indexes begin at first. After an error, none is sent or has a result.
func (w *resultWriter) send(lines [][]byte, first int, timeout time.Duration) (abandon func(), err error) {
	// One snapshot judges all lines, so the lines of an entity are either all redirected or all sent.
	routing, err := w.server.directRouting(w.call.r.Header, w.typ)
	if err != nil {
		return nil, err
	}
	messages, indexes := make([]Message, 0, len(lines)), make([]int, 0, len(lines))
	var refused []result
	for i, line := range lines {
		m, err := parseLine(line)
		if err == nil {
			err = w.call.confine(&m)
		}
		if err == nil {
			err = routing.check(m.Entity)
		}
		if refusal := err; refusal != nil {
			refused = append(refused, result{index: first + i, failure: func() error { return refusal }})
			continue
		}
		if first+i < maxTracedLines {
			m.Trace = w.call.span.Context()
		}
		messages, indexes = append(messages, m), append(indexes, first+i)
	}
	abandon, err = w.server.node.AskBatch(w.typ, messages, timeout, func(i int, payload []byte, failure func() error) {
		w.queue.add(indexes[i], payload, failure)
	})
	for i := 0; err == nil && i < len(refused); i++ {
		w.queue.add(refused[i].index, nil, refused[i].failure)
	}
	return abandon, err
}

// result is the outcome of one line.
type result struct {
	index   int
	payload []byte
	failure func() error // nil: payload is the reply
}

// resultQueue holds the results of a batch until they are written, within the budget of replies.
type resultQueue struct {
	ready  chan struct{} // has a token if results wait
	budget *budget
	abort  func()

	mu      sync.Mutex
	results []result
	bytes   int64 // of the payloads that wait or are being written
	held    *reservation
	closed  bool
}

func newResultQueue(b *budget, abort func()) *resultQueue {
	return &resultQueue{ready: make(chan struct{}, 1), budget: b, abort: abort}
}

// add never blocks. A payload for which there is no memory is dropped, as that of a single request would be.
func (q *resultQueue) add(index int, payload []byte, failure func() error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	if size := len(payload); size > 0 && !q.reserve(q.bytes+int64(size)) {
		payload, failure = nil, func() error { return replyDropped(size) }
	}
	q.bytes += int64(len(payload))
	if q.results = append(q.results, result{index, payload, failure}); len(q.results) == 1 {
		select {
		case q.ready <- struct{}{}:
		default:
		}
	}
}

// reserve makes the reservation cover size bytes. One batch may take a quarter of the budget.
func (q *resultQueue) reserve(size int64) bool {
	if size <= unbudgeted || q.held != nil && size <= q.held.size {
		return true
	}
	limit := q.budget.max / 4
	if size > limit {
		return false
	}
	larger := q.budget.reserve(context.Background(), min(2*size, limit), 0, q.abort)
	if larger == nil {
		return false
	}
	q.held.release()
	q.held = larger
	return true
}

// take returns the results that wait, and reuses the memory of spare.
func (q *resultQueue) take(spare []result) []result {
	clear(spare)
	q.mu.Lock()
	defer q.mu.Unlock()
	taken := q.results
	q.results = spare[:0]
	return taken
}

// written records the client's progress, and that payloads of so many bytes are no longer held.
func (q *resultQueue) written(bytes int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.held.progress()
	if q.bytes -= int64(bytes); q.bytes <= unbudgeted {
		q.held.release()
		q.held = nil
	}
}

// close discards later results. abort is not called afterwards.
func (q *resultQueue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.held.release()
	q.closed, q.held, q.results = true, nil, nil
}

// resultWriter writes the response to a batch.
type resultWriter struct {
	server  *Server
	call    *call
	typ     sharding.TypeName
	control *http.ResponseController
	queue   *resultQueue

	answered []bool // by index
	missing  int
	taken    []result
	text     []byte // lines that are not written yet
	covered  int    // bytes of the payloads in text
	broken   bool   // the client is gone

	lastErr     error
	lastProblem []byte

	stoppedReading atomic.Bool // the node has interrupted the body of a streamed batch
}

func (w *resultWriter) begin() {
	h := w.call.w.Header()
	h["Content-Type"], h["Cache-Control"] = []string{linesType}, noStore
	h.Set("X-Accel-Buffering", "no") // nginx would hold all results back until the slowest
	w.call.w.WriteHeader(http.StatusOK)
}

func (w *resultWriter) flush() {
	w.call.conn.awaitClient(stallTimeout)
	w.broken = w.control.Flush() != nil || w.broken
	w.call.conn.protect()
}

// stream writes results until ctx ends, and reports whether every line had one by then.
func (w *resultWriter) stream(ctx context.Context, timeout time.Duration) bool {
	for w.missing > 0 && !w.broken {
		select {
		case <-w.queue.ready:
		case <-ctx.Done():
			w.giveUp(timeout)
			return false
		}
		runtime.Gosched() // the other replies of the same commit are usually about to arrive
		w.writeQueued()
		if w.missing > 0 {
			w.flush()
		}
		w.call.conn.protect()
	}
	return w.missing == 0
}

// giveUp reports an unknown outcome for the lines that have no result.
func (w *resultWriter) giveUp(timeout time.Duration) {
	w.writeQueued()
	w.queue.close()
	late := &problem.Error{
		Kind:   problem.UnknownOutcome,
		Detail: fmt.Sprintf("the entity did not reply within %s; the message may have been handled", timeout),
	}
	for index, answered := range w.answered {
		if !answered && !w.broken {
			w.put(result{index: index, failure: func() error { return late }})
		}
	}
	w.write()
}

// resultOverhead is about what a line adds to its reply.
const resultOverhead = 40

func (w *resultWriter) writeQueued() {
	w.taken = w.queue.take(w.taken)
	size := 0
	for _, r := range w.taken {
		size += len(r.payload) + resultOverhead
	}
	w.text = slices.Grow(w.text, min(size, stallBytes+unbudgeted))
	for i := 0; i < len(w.taken) && !w.broken; i++ {
		w.put(w.taken[i])
		w.taken[i] = result{}
	}
	w.write()
}

// put adds the line of a result.
func (w *resultWriter) put(r result) {
	w.answered[r.index] = true
	w.missing--
	w.covered += len(r.payload)
	w.text = strconv.AppendInt(append(w.text, `{"index":`...), int64(r.index), 10)
	var err error
	if r.failure != nil {
		err = w.server.withTypes(w.typ, r.failure())
	} else {
		w.text, err = appendReply(w.text, r.payload)
	}
	if err != nil {
		w.text = append(w.text, w.problem(err)...)
	}
	if w.text = append(w.text, '}', '\n'); len(w.text) >= stallBytes {
		w.write()
	}
}

// problem returns the members of a line that has failed. Under overload, many lines in a row have the same error.
func (w *resultWriter) problem(err error) []byte {
	if errors.Is(err, sharding.ErrOverloaded) && errors.Is(err, w.lastErr) {
		return w.lastProblem
	}
	body := bodyOf(err)
	if body.Status == http.StatusInternalServerError {
		w.server.log.Error("a line of a batch failed", "type", w.typ, "error", err)
	}
	w.lastErr = err
	w.lastProblem = fmt.Appendf(w.lastProblem[:0], `,"status":%d,"problem":%s`, body.Status, body.text())
	return w.lastProblem
}

func appendReply(text, reply []byte) ([]byte, error) {
	contentType, err := replyType(reply)
	if err != nil {
		return text, err
	}
	if contentType == codecType {
		text = base64.StdEncoding.AppendEncode(append(text, `,"status":200,"codec":"`...), reply[1:])
		return append(text, '"'), nil
	}
	text = append(append(text, `,"status":200,"reply":`...), reply[1:]...)
	added := text[len(text)-len(reply)+1:]
	blank(added, '\n') // in JSON they can only be whitespace
	blank(added, '\r')
	return text, nil
}

// blank replaces each c with a space.
func blank(text []byte, c byte) {
	for i := bytes.IndexByte(text, c); i >= 0; i = bytes.IndexByte(text, c) {
		text[i], text = ' ', text[i+1:]
	}
}

func (w *resultWriter) write() {
	for chunk := range slices.Chunk(w.text, stallBytes) {
		w.call.conn.awaitClient(stallTimeout)
		if _, err := w.call.w.Write(chunk); err != nil {
			w.broken = true
			break
		}
		w.queue.written(0)
	}
	w.queue.written(w.covered)
	if w.text, w.covered = w.text[:0], 0; cap(w.text) > 2*stallBytes {
		w.text = nil
	}
}
