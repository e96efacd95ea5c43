package httpapi

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
)

// bodyWait is how long a request waits for space in the budget of bodies. It is long enough for stalled uploads to be
// aborted.
const bodyWait = 2*stallTimeout + time.Second

var (
	errBodyBudget = &problem.Error{
		Kind:   problem.Unavailable,
		Detail: "this node is receiving as many request bodies as its memory limit allows",
		Hint:   "retry later, or use another node",
	}
	errBodyStalled = &problem.Error{
		Kind:   problem.Unavailable,
		Detail: "the body arrived too slowly while other requests were waiting for memory",
		Hint:   "retry later, or use another node",
	}
	errBodyCut = &problem.Error{Kind: problem.BadRequest, Detail: "the body is incomplete"}
)

// read takes the body, at most limit bytes. key names the limit.
func (c *call) read(limit int64, key string) ([]byte, error) { return c.readBehind(nil, limit, key) }

// readBehind returns head followed by the body, which may have at most limit bytes.
func (c *call) readBehind(head []byte, limit int64, key string) ([]byte, error) {
	if err := c.checkLength(limit, key); err != nil {
		return nil, err
	}
	whole, err := c.receive(head, limit)
	if err == nil {
		return whole, nil
	}
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		c.skipBody()
		return nil, bodyTooLarge(limit, key)
	}
	return nil, err
}

// checkLength refuses an oversized Content-Length before any of the body is read.
func (c *call) checkLength(limit int64, key string) error {
	if c.r.ContentLength <= limit {
		return nil
	}
	c.skipBody()
	return bodyTooLarge(limit, key)
}

// skipBody has the reply sent at once. On a connection that stays open, net/http would first read the rest of the
// body.
func (c *call) skipBody() {
	c.w.Header().Set("Connection", "close")
	c.skipped = true
}

// maxDrained bounds what drain discards.
const maxDrained = 16 << 20

// drain sends the reply and then discards a skipped body for as long as it keeps arriving. Many clients read only
// after they have sent everything, and would see a reset connection instead of the reply.
func (c *call) drain() {
	c.body.release()
	control := http.NewResponseController(c.w)
	if c.conn == nil || control.Flush() != nil {
		return
	}
	c.conn.awaitClient(silentFor)
	for range maxDrained / stallBytes {
		_ = control.SetReadDeadline(time.Now().Add(stallTimeout)) // if it fails, so does the read
		if _, err := io.CopyN(io.Discard, c.r.Body, stallBytes); err != nil {
			return
		}
	}
}

func bodyTooLarge(limit int64, key string) error {
	return &problem.Error{
		Kind:   problem.TooLarge,
		Detail: fmt.Sprintf("the body has more than %d bytes, the limit of %s", limit, key),
	}
}

// receive appends the body to a copy of head. Memory for more than unbudgeted bytes is reserved only once those have
// arrived, since a length is merely what the client claims. The reservation lasts until the request ends.
func (c *call) receive(head []byte, limit int64) ([]byte, error) {
	c.conn.awaitClient(stallTimeout)
	defer c.conn.protect()
	size := c.r.ContentLength
	if size < 0 {
		size = limit
	}
	// The extra byte is space for the read that finds the end.
	whole := append(make([]byte, 0, len(head)+int(min(max(c.r.ContentLength, 0), unbudgeted))+1), head...)
	body := http.MaxBytesReader(c.w, c.r.Body, limit)
	for reported := 0; ; {
		if c.body == nil && len(whole)-len(head) > unbudgeted {
			c.conn.protect() // the client is not to blame for this wait
			c.body = c.bodies.reserve(c.r.Context(), size, bodyWait, func() {
				_ = http.NewResponseController(c.w).SetReadDeadline(time.Now()) // a writer of tests has none
			})
			if c.body == nil {
				c.skipBody()
				return nil, errBodyBudget
			}
			c.conn.awaitClient(stallTimeout)
			whole = slices.Grow(whole, max(len(head)+int(c.r.ContentLength)+1-len(whole), 0))
		}
		if len(whole) == cap(whole) {
			whole = slices.Grow(whole, 512)
		}
		n, err := body.Read(whole[len(whole):cap(whole)])
		if whole = whole[:len(whole)+n]; len(whole)-reported >= stallBytes {
			reported = len(whole)
			c.body.progress()
			c.conn.awaitClient(stallTimeout)
		}
		switch {
		case err == nil:
		case !c.body.complete(int64(len(whole))):
			c.skipBody()
			return nil, errBodyStalled
		case errors.Is(err, io.EOF):
			return whole, nil
		default:
			return nil, fmt.Errorf("%w: %w", errBodyCut, err)
		}
	}
}

// relay replies with what an entity or a routee has returned. JSON gets a final newline.
//
// A reply cannot wait for space in the budget, because it is in memory already. If aborting stalled readers does not
// make enough, it is dropped.
func (c *call) relay(contentType string, text []byte) error {
	end := []byte{'\n'}
	if contentType == codecType {
		end = nil
	}
	if len(text) <= unbudgeted {
		c.bytes(http.StatusOK, contentType, append(slices.Clip(text), end...))
		return nil
	}
	control := http.NewResponseController(c.w)
	held := c.replies.reserve(c.r.Context(), int64(len(text)), 0, func() {
		_ = control.SetWriteDeadline(time.Now()) // a writer of tests has none
	})
	if held == nil {
		return replyDropped(len(text))
	}
	defer held.release()
	c.writeHead(http.StatusOK, contentType, len(text)+len(end))
	for chunk := range slices.Chunk(text, stallBytes) {
		c.conn.awaitClient(stallTimeout)
		if _, err := c.w.Write(chunk); err != nil {
			return nil // the client is gone, and net/http closes the connection
		}
		held.progress()
	}
	c.w.Write(end)
	return nil
}

func replyDropped(size int) error {
	return &problem.Error{
		Kind: problem.UnknownOutcome,
		Detail: fmt.Sprintf("the message was handled, but its reply of %d bytes was dropped: "+
			"this node is sending as many replies as its memory limit allows", size),
		Hint: "retry a read later; retry a change only with the same Idempotency-Key",
	}
}
