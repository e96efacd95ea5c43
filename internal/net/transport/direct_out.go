package transport

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// directOut is the dialler's side of a stream. One goroutine sends on it.
type directOut struct {
	conn  *conn
	ear   ear
	quiet func() // ends the signs of life

	sent  uint64        // bytes of frames
	taken atomic.Uint64 // how many of them the peer has handed over, in its own words
	grown chan struct{} // holds one token: taken has grown

	mu       sync.Mutex // of writing
	finished bool       // nothing more may be written

	ready  chan struct{} // closed by watch: the peer has taken the stream
	ended  chan struct{} // closed by watch
	reason error         // set before ended is closed
}

// open starts the one stream of a connection that this node dialled. It returns once the peer has taken the stream.
func (d *directCarrier) open(ctx context.Context, c *conn) (*directOut, error) {
	o := &directOut{
		conn:  c,
		grown: make(chan struct{}, 1),
		ready: make(chan struct{}),
		ended: make(chan struct{}),
	}
	go o.watch()
	o.quiet = d.pulse.watch(&o.ear, c, func() { _ = o.write(sign(signAlive), false) })
	_ = o.write(sign(signOpen), false) // watch tells of its failure
	var err error
	select {
	case <-o.ready:
		return o, nil
	case <-o.ended:
		err = streamEnd(o)
	case <-ctx.Done():
		err = ctx.Err()
	}
	o.close()
	return nil, fmt.Errorf("open a stream: %w", err)
}

// watch reads what the peer has to say, until the stream ends.
func (o *directOut) watch() {
	defer close(o.ended)
	r := bufio.NewReaderSize(o.conn, maxText)
	isReady := false
	for {
		o.ear.listens()
		n, err := readNote(r)
		o.ear.heard()
		switch {
		case errors.Is(err, io.EOF):
			err = errCut
		case err != nil:
		case n.kind == noteReady && !isReady:
			isReady = true
			close(o.ready)
		case n.kind == noteRoom:
			o.taken.Add(n.n)
			select {
			case o.grown <- struct{}{}:
			default:
			}
		case n.kind == noteEnded:
			if n.text != "" {
				err = fmt.Errorf("the peer ended the stream: %q", n.text)
			}
			o.reason = o.conn.why(err)
			return
		}
		if err != nil {
			o.reason = o.conn.why(err)
			return
		}
	}
}

// send takes a batch over, and writes it once the peer has room for it.
func (o *directOut) send(b *batch) error {
	defer freeBatchData(b.data)
	for o.sent-o.taken.Load() >= streamWindow {
		select {
		case <-o.grown:
		case <-o.ended:
			return errPeerEnded
		}
	}
	o.sent += uint64(len(*b.data))
	return o.write(*b.data, false)
}

// finish says that no batch follows: the peer ends the stream once it has handed over all of them.
func (o *directOut) finish() error { return o.write(sign(signEnd), true) }

// write writes, unless something was the last already: the peer reads no further, and what it left unread would cost
// the word that it has handed over all.
func (o *directOut) write(b []byte, last bool) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.finished {
		return nil
	}
	o.finished = last
	_, err := o.conn.Write(b)
	if err != nil { // watch is to find out why, but not to wait for it
		_ = o.conn.SetReadDeadline(time.Now().Add(time.Second))
	}
	return err
}

// done is closed when the stream has ended. Then err says why; nil: the peer ended it after finish.
func (o *directOut) done() <-chan struct{} { return o.ended }
func (o *directOut) err() error            { return o.reason }

// close ends the stream and its connection at once.
func (o *directOut) close() {
	o.quiet()
	o.conn.Close()
	<-o.ended
}
