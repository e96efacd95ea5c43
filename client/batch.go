package client

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/encoding/jsonscan"
	"github.com/droverhq/drover/sharding"
)

const (
	batchAbove      = 8 // calls in flight to one node
	maxBatchLines   = 1024
	maxBatchBytes   = 256 << 10
	maxBatchPayload = 16 << 10
	linesType       = "application/x-ndjson"
	// Calls share a request if their deadlines differ by at most this fraction of the timeout.
	deadlineShare = 32
	// A queued call is not sent with less than this fraction of its timeout left.
	minTimeShare = 4
	// Each open batch holds a connection. Beyond maxOpenBatches, a lane collects calls for batchDelay. For recoveryTime
	// after a refusal it does so beyond maxOverloadBatches, because a request costs the node far more than a line.
	maxOpenBatches     = 256
	maxOverloadBatches = 8
	batchDelay         = 10 * time.Millisecond
)

// lane batches the calls of one type to one node. It writes one batch at a time, and the next takes whatever has been
// queued meanwhile. It never waits for results, so a slow entity delays no other.
type lane struct {
	node     *node
	typ      sharding.TypeName
	isDirect bool

	inFlight atomic.Int64 // calls
	batches  atomic.Int64 // open requests
	maxBytes atomic.Int64 // 0: maxBatchBytes; it shrinks if the node's http.max_body is smaller

	mu      sync.Mutex
	queue   []*pending
	running bool      // a goroutine empties the queue
	refused time.Time // when a call last ended as overloaded

	stream         atomic.Pointer[batchStream] // the latest
	streamFailures int
	streamAfter    time.Time
}

// pending is a call in a lane.
type pending struct {
	line      []byte
	mayRepeat bool
	deadline  time.Time
	timeout   time.Duration // that was left when it was queued
	claimed   atomic.Bool   // by a batch, or by the caller who gives up first
	request   *waiters      // set before a batch claims it
	done      chan lineResult
}

func newPending(m *message, deadline time.Time) *pending {
	return &pending{
		line: lineOf(m), mayRepeat: m.mayRepeat, deadline: deadline, timeout: time.Until(deadline),
		done: make(chan lineResult, 1),
	}
}

// claim reports whether the call joins a request, which it does unless its caller has given up.
func (p *pending) claim(request *waiters) bool {
	p.request = request
	request.join()
	gone := p.claimed.Swap(true)
	if gone {
		request.leave(false)
	}
	return !gone
}

// finish delivers a result without blocking. The caller takes only the first.
func (p *pending) finish(r lineResult) {
	select {
	case p.done <- r:
	default:
	}
}

// lineResult with neither field set says that the batch was rejected, and the call should be sent singly.
type lineResult struct {
	reply   []byte
	failure *failure
}

func (l *lane) limit() int { return int(cmp.Or(l.maxBytes.Load(), maxBatchBytes)) }

// accepts reports whether a message can be a line.
func (l *lane) accepts(m *message) bool {
	if m.mode != modeAsk || len(m.payload) > min(maxBatchPayload, l.limit()/2) || !utf8.ValidString(m.id) {
		return false
	}
	text := m.payload[1:]
	return sharding.Format(m.payload[0]) == sharding.FormatCodec ||
		bytes.IndexByte(text, '\n') < 0 && jsonscan.Valid(text)
}

func lineOf(m *message) []byte {
	b := append(make([]byte, 0, 48+len(m.id)+len(m.key)+len(m.payload)*4/3), `{"id":"`...)
	for i := range len(m.id) {
		if c := m.id[i]; c < ' ' || c == '"' || c == '\\' {
			b = fmt.Appendf(b, `\u%04x`, c)
		} else {
			b = append(b, c)
		}
	}
	if m.key != "" {
		b = append(append(b, `","commandId":"`...), m.key...)
	}
	if sharding.Format(m.payload[0]) == sharding.FormatJSON {
		return append(append(append(b, `","message":`...), m.payload[1:]...), "}\n"...)
	}
	return append(base64.StdEncoding.AppendEncode(append(b, `","codec":"`...), m.payload[1:]), "\"}\n"...)
}

// ask queues a message and waits for its result; the batch enforces the deadline. Unless batched, nothing was done.
func (l *lane) ask(ctx context.Context, m *message, deadline time.Time) (reply []byte, f *failure, batched bool) {
	p := newPending(m, deadline)
	if s := l.stream.Load(); s == nil || ctx.Err() != nil || !s.add(p) {
		l.enqueue(p)
	}
	select {
	case r := <-p.done:
		if p.request != nil {
			p.request.leave(false)
		}
		if r.failure != nil && r.failure.overloaded {
			l.recordRefusal()
		}
		return r.reply, r.failure, r.reply != nil || r.failure != nil
	case <-ctx.Done():
	}
	if !p.claimed.Swap(true) {
		if errors.Is(ctx.Err(), context.DeadlineExceeded) && p.timeout >= minAttempt {
			return nil, l.node.backlogged(), true
		}
		return nil, notSent("not sent to %s: %v", l.node.host, ctx.Err()), true
	}
	p.request.leave(errors.Is(ctx.Err(), context.Canceled)) // the node knows the deadline
	return nil, l.node.noAnswer(ctx.Err()), true
}

func (l *lane) enqueue(p *pending) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.queue = append(l.queue, p); !l.running {
		l.running = true
		go l.run()
	}
}

func (l *lane) run() {
	for {
		if d := l.delay(); d > 0 {
			<-time.After(d)
		}
		runtime.Gosched() // callers that are ready to run join this batch
		b := l.take()
		if b == nil {
			return
		}
		l.openStream(b)
		written := make(chan struct{})
		go l.send(b, sync.OnceFunc(func() { close(written) }))
		select {
		case <-written:
		case <-time.After(connectTimeout):
		}
	}
}

// delay returns for how long the lane collects calls before its next batch.
func (l *lane) delay() time.Duration {
	switch open := l.batches.Load(); {
	case open > maxOpenBatches:
		return batchDelay
	case open <= maxOverloadBatches:
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.queue) == 0 || time.Since(l.refused) >= recoveryTime {
		return 0
	}
	oldest := l.queue[0]
	waited := oldest.timeout - time.Until(oldest.deadline)
	return min(batchDelay, oldest.timeout/deadlineShare) - waited
}

func (l *lane) recordRefusal() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refused = time.Now()
}

// batch is the calls of one request. A call that has its result is set to nil.
type batch struct {
	calls    []*pending
	size     int
	deadline time.Time // the earliest
	waiters  waiters
}

// take removes the next batch from the queue, or ends the lane's goroutine if that is empty. A request has one timeout,
// so only calls with about the same deadline share it.
func (l *lane) take() *batch {
	l.mu.Lock()
	defer l.mu.Unlock()
	b, now := &batch{calls: make([]*pending, 0, min(len(l.queue), maxBatchLines))}, time.Now()
	b.waiters.join() // until send
	var late *failure
	skipped, seen := 0, 0
	for ; seen < len(l.queue); seen++ {
		p := l.queue[seen]
		if p.deadline.Sub(now) < p.timeout/minTimeShare || !p.deadline.After(now) {
			if late == nil {
				late = l.node.backlogged()
			}
			p.finish(lineResult{failure: late})
			continue
		}
		if len(b.calls) > 0 {
			if len(b.calls) == maxBatchLines || b.size+len(p.line) > l.limit() {
				break
			}
			if first := b.calls[0]; p.deadline.Sub(first.deadline).Abs() > first.timeout/deadlineShare {
				l.queue[skipped] = p
				skipped++
				continue
			}
		}
		claimed := p.claim(&b.waiters)
		if !claimed {
			continue
		}
		if len(b.calls) == 0 || p.deadline.Before(b.deadline) {
			b.deadline = p.deadline
		}
		b.calls, b.size = append(b.calls, p), b.size+len(p.line)
	}
	l.remove(skipped, seen)
	if len(b.calls) == 0 {
		l.running = false
		return nil
	}
	return b
}

// remove deletes l.queue[from:to]. It moves only the calls before those, so its cost does not grow with a backlog. It
// requires l.mu.
func (l *lane) remove(from, to int) {
	if to == len(l.queue) {
		l.queue = slices.Delete(l.queue, from, to)
		return
	}
	copy(l.queue[to-from:], l.queue[:from])
	clear(l.queue[:to-from])
	l.queue = l.queue[to-from:]
}

// send makes the request of a batch, and gives each call a result.
func (l *lane) send(b *batch, written func()) {
	l.batches.Add(1)
	defer l.batches.Add(-1)
	ctx, cancel := context.WithCancel(l.node.client.life)
	defer cancel()
	b.waiters.abort = cancel
	b.waiters.leave(false)
	body := make([]byte, 0, b.size)
	for _, p := range b.calls {
		body = append(body, p.line...)
	}
	calls := slices.Clone(b.calls)
	silenced := func() { // the request goes on for the calls that cannot be repeated
		written()
		f := l.node.noAnswer(errSilent)
		for _, p := range calls {
			if p.mayRepeat {
				p.finish(lineResult{failure: f})
			}
		}
	}
	response, f := l.node.open(ctx, request{
		method: http.MethodPost, target: typePath(l.typ) + timeoutQuery(b.deadline), contentType: linesType,
		body: body, direct: l.isDirect, deadline: b.deadline, written: written, silenced: silenced,
	})
	written()
	switch {
	case f != nil:
	case response.StatusCode == http.StatusOK && response.contentType() == linesType:
		l.node.takesStreams.Store(response.Header.Get("Drover-Stream") == "true")
		f = b.read(response)
	default:
		if _, f = response.readAll(); f == nil {
			f = l.node.foreignFailure(response.StatusCode)
		}
		if response.StatusCode == http.StatusRequestEntityTooLarge {
			l.maxBytes.Store(int64(min(b.size/2, l.limit())))
		}
		if f.outcome == rejected {
			f = nil
		}
	}
	for _, p := range b.calls {
		if p != nil {
			p.finish(lineResult{failure: f})
		}
	}
}

// read delivers results as they arrive, and returns the failure of the calls that are left without one.
func (b *batch) read(r *response) *failure {
	defer r.close()
	lines := bufio.NewScanner(r)
	lines.Buffer(make([]byte, min(128*len(b.calls), 32<<10)), maxResponse)
	for lines.Scan() {
		index, result, ok := r.node.parseResult(lines.Bytes())
		if ok && index >= 0 && index < len(b.calls) && b.calls[index] != nil {
			b.calls[index].finish(result)
			b.calls[index] = nil
		}
	}
	if err := lines.Err(); err != nil {
		return r.broken(err)
	}
	return r.node.noAnswer(io.ErrUnexpectedEOF)
}

func (n *node) parseResult(line []byte) (index int, r lineResult, ok bool) {
	s := jsonscan.New(line)
	if s.Peek() != '{' {
		return 0, r, false
	}
	index = -1
	var err error
	for more := s.Open(); more && err == nil; more = s.Next('}') {
		key, value := s.Key(), s.Skip()
		if value == nil {
			break
		}
		switch string(key) {
		case `"index"`:
			index, err = strconv.Atoi(string(value))
		case `"reply"`:
			r.reply = payloadOf(sharding.FormatJSON, value)
		case `"codec"`:
			r.reply = append(make([]byte, 0, len(value)), byte(sharding.FormatCodec))
			r.reply, err = base64.StdEncoding.AppendDecode(r.reply, bytes.Trim(value, `"`))
		case `"problem"`:
			r.failure = n.failureOf(0, value)
		}
	}
	return index, r, err == nil && s.Done() && (r.reply == nil) != (r.failure == nil)
}
