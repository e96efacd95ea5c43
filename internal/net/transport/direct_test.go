package transport

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

// strait is a way to a node that can be closed: what is written then goes nowhere, and nobody is told.
type strait struct {
	net.Listener
	closed atomic.Bool
	group  sync.WaitGroup
}

func newStrait(t *testing.T, to string) *strait {
	l := bubble.Listen(t, "127.0.0.1:0")
	s := &strait{Listener: l}
	var mu sync.Mutex
	var all []net.Conn
	s.group.Go(func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			far, err := bubble.Dial(t, to)
			if err != nil {
				near.Close()
				continue
			}
			mu.Lock()
			all = append(all, near, far)
			mu.Unlock()
			s.group.Go(func() { s.carry(near, far) })
			s.group.Go(func() { s.carry(far, near) })
		}
	})
	t.Cleanup(func() {
		l.Close()
		mu.Lock()
		for _, c := range all {
			c.Close()
		}
		mu.Unlock()
		s.group.Wait()
	})
	return s
}

func (s *strait) carry(to, from net.Conn) {
	b := make([]byte, 4<<10)
	for {
		n, err := from.Read(b)
		if err != nil {
			if !s.closed.Load() {
				to.Close()
			}
			return
		}
		if s.closed.Load() {
			continue
		}
		if _, err := to.Write(b[:n]); err != nil {
			return
		}
	}
}

// TestSilence: a stream stands while both sides live, though nobody sends and a handler blocks. When the network
// swallows everything both sides notice.
func TestSilence(t *testing.T) { bubble.Test(t, testSilence) }

func testSilence(t *testing.T) {
	quick := func(c *Config) { c.beat = 100 * time.Millisecond }
	a, b := start(t, "a", quick), start(t, "b", quick)
	way := newStrait(t, b.Addr().String())
	a.SetPeers([]Target{{Member: b.member, Addr: way.Addr().String()}})
	release := make(chan struct{})
	b.rec.onFrame = func(_ Peer, _ Class, frame []byte) {
		if string(frame) == "blocks" {
			<-release
		}
	}
	intervals := func(n int) {
		ticker := time.NewTicker(a.cfg.beat)
		defer ticker.Stop()
		for range n {
			<-ticker.C
		}
	}
	require.NoError(t, a.Send(b.member, Data, []byte("blocks")))
	require.NoError(t, a.Send(b.member, Control, []byte("idle")))
	b.rec.untilIn(t, a.member, Control, "opened", "frame idle")
	intervals(6)
	a.rec.untilOut(t, b.member, Data, "up")
	a.rec.untilOut(t, b.member, Control, "up")
	close(release)
	require.NoError(t, a.Send(b.member, Data, []byte("x")))
	b.rec.untilIn(t, a.member, Data, "opened", "frame blocks", "frame x")

	way.closed.Store(true)
	for _, class := range []Class{Control, Data} {
		out, in := linkKey{b.member, class}, linkKey{a.member, class}
		a.rec.until(t, "down", func() bool { return count(a.rec.out[out], "down") > 0 })
		b.rec.until(t, "closed", func() bool { return count(b.rec.in[in], "closed") > 0 })
		b.rec.change(func() { assert.ErrorIs(t, b.rec.errs[in], errSilent) })
	}
}

// TestReasonIsTold: a sender learns why its peer has ended a stream.
func TestReasonIsTold(t *testing.T) { bubble.Test(t, testReasonIsTold) }

func testReasonIsTold(t *testing.T) {
	a, b := start(t, "a"), start(t, "b")
	c, err := a.dial(t.Context(), b.Addr().String(), Control, b.member)
	require.NoError(t, err)
	s, err := a.streams.open(t.Context(), c)
	require.NoError(t, err)
	defer s.close()
	_ = s.send(single(make([]byte, MaxControlFrame+1)))
	<-s.done()
	assert.ErrorContains(t, s.err(), fmt.Sprintf("at most %d are allowed", MaxControlFrame))
}

// TestConnectionWithoutStream: a dialler that thinks better of it after the handshake disturbs no stream that stands.
func TestConnectionWithoutStream(t *testing.T) { bubble.Test(t, testConnectionWithoutStream) }

func testConnectionWithoutStream(t *testing.T) {
	a, b := start(t, "a"), start(t, "b")
	meet(a, b)
	require.NoError(t, a.Send(b.member, Data, []byte("1")))
	b.rec.untilIn(t, a.member, Data, "opened", "frame 1")
	for _, garbage := range [][]byte{nil, {1, 2}, sign(signAlive), sign(signEnd), bytes.Repeat([]byte{0xff}, 20)} {
		c, err := a.dial(t.Context(), b.Addr().String(), Data, b.member)
		require.NoError(t, err)
		if garbage != nil {
			_, err = c.Write(garbage)
			require.NoError(t, err)
			_, _ = io.Copy(io.Discard, c) // the peer ends it
		}
		require.NoError(t, ignoreClosed(c.Close()))
	}
	require.NoError(t, a.Send(b.member, Data, []byte("2")))
	b.rec.untilIn(t, a.member, Data, "opened", "frame 1", "frame 2")
}

func ignoreClosed(err error) error {
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// TestOneAndMany: frames that come one at a time arrive at once, and in order with those that come together.
func TestOneAndMany(t *testing.T) {
	modes(t, func(t *testing.T, secure func(*Config)) {
		a, b := start(t, "a", secure), start(t, "b", secure)
		meet(a, b)
		k, n := linkKey{a.member, Data}, 0
		send := func(frames int) {
			for range frames {
				require.NoError(t, a.Send(b.member, Data, fmt.Append(nil, n)))
				n++
			}
		}
		for range 50 {
			for range 20 {
				send(1)
				b.rec.until(t, "the frame", func() bool { return len(b.rec.in[k]) == 1+n })
			}
			var group sync.WaitGroup
			group.Go(func() { send(50) })
			group.Wait()
		}
		require.NoError(t, a.Drain(t.Context()))
		assert.Equal(t, n, checkInbound(t, b.rec.rows(a.member, Data)))
	})
}
