package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

// A stream goes straight on its connection, right after the handshake.
//
// The dialler sends frames, each with its length (uvarint) before it, one after the other: what one Write takes is a
// batch of the queue as it is, and the listener takes as many frames at once as have come. A length that no frame can
// have is a sign: signOpen comes first, signAlive says only that the dialler lives, signEnd that nothing follows.
//
// The listener sends notes, each a kind (1 byte) and a number (uvarint). The first is noteReady, once its handler has
// had Opened. Then noteRoom says how many bytes more it has handed over: the dialler has at most streamWindow and one
// batch under way. noteAlive says that the listener lives, as its notes come also while its handler blocks. The last
// is noteEnded, after signEnd with 0, else with the length of a text that follows and tells why.
const (
	signOpen = 1<<31 + iota
	signAlive
	signEnd
)

const (
	noteReady byte = 1 + iota
	noteRoom
	noteAlive
	noteEnded
)

const signSize = 5

func sign(s uint64) []byte { return binary.AppendUvarint(nil, s) }

// split finds what is whole at the start of data: a row of frames, whose length it gives, or else a sign, or neither
// yet. A frame above most bytes is an error as soon as its length is there.
func split(data []byte, most int) (row int, sign uint64, err error) {
	for row < len(data) {
		n, used := binary.Uvarint(data[row:])
		switch {
		case used < 0 || used == 0 && len(data)-row >= binary.MaxVarintLen64:
			err = errors.New("malformed length of a frame")
		case used == 0:
		case n >= signOpen && n <= signEnd && used == signSize:
			sign = n
		case n > uint64(most):
			err = tooLarge(n, most)
		case n > uint64(len(data)-row-used):
		default:
			row += used + int(n)
			continue
		}
		break
	}
	if row > 0 {
		return row, 0, nil // what follows is for the next time
	}
	return 0, sign, err
}

func tooLarge(n uint64, most int) error {
	return fmt.Errorf("the peer sent a frame of %d bytes, at most %d are allowed: it runs another release", n, most)
}

// note is what a listener tells a dialler.
type note struct {
	kind byte
	n    uint64
	text string // of noteEnded
}

func (n note) encode() []byte {
	b := binary.AppendUvarint([]byte{n.kind}, n.n)
	return append(b, n.text...)
}

func endedNote(err error) note {
	if err == nil {
		return note{kind: noteEnded}
	}
	text := clip(err.Error())
	return note{kind: noteEnded, n: uint64(len(text)), text: text}
}

// noteReader is a bufio.Reader, for instance.
type noteReader interface {
	io.Reader
	io.ByteReader
}

func readNote(r noteReader) (n note, err error) {
	if n.kind, err = r.ReadByte(); err != nil {
		return note{}, err
	}
	if n.n, err = binary.ReadUvarint(r); err != nil {
		return note{}, err
	}
	if n.kind < noteReady || n.kind > noteEnded || n.kind == noteEnded && n.n > maxText {
		return note{}, fmt.Errorf("malformed note %d, %d on a stream", n.kind, n.n)
	}
	if n.kind == noteEnded {
		text := make([]byte, n.n)
		if _, err = io.ReadFull(r, text); err != nil {
			return note{}, err
		}
		n.text = string(text)
	}
	return n, nil
}

// directCarrier carries streams without a protocol of somebody else's between them and the connection.
type directCarrier struct {
	server *Transport
	work   *sync.WaitGroup // of the transport, which waits for it
	pulse  pulse
}

func newDirectCarrier(s *Transport, work *sync.WaitGroup, beat time.Duration) *directCarrier {
	return &directCarrier{server: s, work: work, pulse: pulse{every: beat, work: work, streams: map[*ear]*watched{}}}
}

// accept is called by a goroutine that the transport waits for, as is what serves the stream.
func (d *directCarrier) accept(c *conn) {
	d.work.Go(func() {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		c.whenClosed(cancel)
		in := &directIn{conn: c, ctx: ctx, most: c.class.maxFrame(), buf: make([]byte, readSize)}
		noticeLoss(c.raw, d.pulse.every)
		stop := d.pulse.watch(&in.ear, c, func() {
			if err := in.tell(note{kind: noteAlive}); err != nil {
				c.abort(err)
			}
		})
		err := in.open()
		if err == nil {
			err = d.server.serveStream(c, in)
		}
		stop()
		if in.tell(endedNote(err)) == nil && err != nil {
			linger(c)
		}
		c.Close()
	})
}

// stop has nothing to wait for: the streams end with their connections, and the transport waits for them.
func (d *directCarrier) stop() { d.pulse.stop() }

// linger gives a dialler the time to read why its stream has ended: with bytes unread, Close would reset it at once.
func linger(c *conn) {
	if c.raw.SetReadDeadline(time.Now().Add(lingerFor)) == nil {
		_, _ = io.Copy(io.Discard, c.raw)
	}
}

// readSize is how much is read at once, and kept for each inbound stream: a whole batch fits.
const readSize = batchSize + 16<<10

// directIn is the listener's side of a stream.
type directIn struct {
	conn *conn
	ctx  context.Context
	most int
	ear  ear

	buf      []byte
	from, to int // what is not handed over yet
	row      int // how much is being handed over
	untold   int // what has been handed over since the last noteRoom

	mu sync.Mutex // of writing
}

func (i *directIn) tell(n note) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	_, err := i.conn.Write(n.encode())
	return err
}

// receive gives the frames that have come, or waits for one. They are valid until the next call. After the
// peer's finish, it returns io.EOF.
func (i *directIn) receive() ([]byte, error) {
	if i.untold += i.row; i.untold >= streamWindow/4 {
		if err := i.tell(note{kind: noteRoom, n: uint64(i.untold)}); err != nil {
			return nil, err
		}
		i.untold = 0
	}
	i.row = 0
	for {
		row, sign, err := i.next()
		switch {
		case err != nil:
			return nil, err
		case row > 0:
			frames := i.buf[i.from : i.from+row]
			i.from += row
			i.row = row
			return frames, nil
		case sign == signEnd:
			return nil, io.EOF
		case sign == signOpen:
			return nil, errors.New("the peer has opened a stream twice")
		}
	}
}

// open waits for the dialler to want the stream: it may have thought better of the connection since the handshake.
func (i *directIn) open() error {
	row, sign, err := i.next()
	if err == nil && (row > 0 || sign != signOpen) {
		err = errors.New("the peer has not opened the stream that it sends on")
	}
	return err
}

// next waits for a row of frames, whose length it gives, or for a sign, which it takes.
func (i *directIn) next() (row int, sign uint64, err error) {
	for {
		row, sign, err := split(i.buf[i.from:i.to], i.most)
		if sign != 0 {
			i.from += signSize
		}
		if row > 0 || sign != 0 || err != nil {
			return row, sign, err
		}
		i.makeRoom()
		i.ear.listens()
		n, err := i.conn.Read(i.buf[i.to:])
		i.ear.heard()
		if i.to += n; n > 0 {
			continue // an error comes again
		}
		if errors.Is(err, io.EOF) {
			err = errCut
		}
		if err != nil {
			return 0, 0, err
		}
	}
}

var errCut = errors.New("the peer has closed the connection")

// makeRoom moves what is left to the front of the buffer, so that the next Read finds room behind it. For a large frame
// the buffer grows with what has come of it, and not by its length alone, which costs a peer nothing. It shrinks again
// afterwards.
func (i *directIn) makeRoom() {
	left := i.buf[i.from:i.to]
	switch {
	case len(left) == len(i.buf):
		i.buf = make([]byte, 2*len(left))
	case len(left) == 0 && len(i.buf) > readSize:
		i.buf = make([]byte, readSize)
	case i.from == 0:
		return
	}
	copy(i.buf, left)
	i.from, i.to = 0, len(left)
}
