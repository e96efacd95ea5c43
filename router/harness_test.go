package router

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/queue"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// network joins hubs in memory. Frames arrive in order, and each hub has a goroutine that takes them.
type network struct {
	t    *testing.T
	mu   sync.Mutex
	cut  map[sharding.NodeID]bool // whoever sends there gets an error
	mute map[sharding.NodeID]bool // what is sent there is lost
	full map[sharding.NodeID]bool
	lag  time.Duration // of what is sent, at least
	all  map[sharding.Member]*station
	log  bytes.Buffer // the test's goroutine reads it once the others rest
}

type station struct {
	*Hub
	inbox *queue.Queue[post]
	dead  []DeadLetter
	jobs  []string
}

type post struct {
	from  sharding.Member
	frame []byte
}

type gate struct {
	n    *network
	self sharding.Member
}

func (g gate) Send(to sharding.Member, head, payload []byte) error {
	g.n.mu.Lock()
	defer g.n.mu.Unlock()
	switch {
	case g.n.full[to.Node]:
		return ErrBusy
	case g.n.cut[to.Node]:
		return errors.New("it cannot be reached")
	case g.n.mute[to.Node]:
		return nil
	}
	g.n.all[to].inbox.Put(post{g.self, slices.Concat(head, payload)})
	return nil
}

func (g gate) SendNow(to sharding.Member, head, payload []byte) error {
	return g.Send(to, head, payload)
}

type job struct{ Name string }

type result struct{ By, Name string }

const path = "/user/worker"

func (n *network) set(of map[sharding.NodeID]bool, to bool, names ...sharding.NodeID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, name := range names {
		of[name] = to
	}
}

// open starts nodes in a bubble of synctest, each with a worker under path that notes its jobs.
func open(t *testing.T, names ...string) *network {
	n := &network{
		t:    t,
		cut:  map[sharding.NodeID]bool{},
		mute: map[sharding.NodeID]bool{},
		full: map[sharding.NodeID]bool{},
		all:  map[sharding.Member]*station{},
	}
	logger := slog.New(slog.NewTextHandler(&n.log, nil))
	began := time.Now()
	var wires sync.WaitGroup
	for _, m := range membersOf(names...) {
		s := &station{inbox: queue.New[post](0)}
		s.Hub = NewHub(Config{
			Self:   m.Member,
			Sender: gate{n, m.Member},
			Now:    func() sharding.Instant { return sharding.Instant(time.Since(began)) + 1 },
			Logger: logger,
			DeadLetter: func(d DeadLetter) {
				n.mu.Lock()
				defer n.mu.Unlock()
				s.dead = append(s.dead, d)
			},
		})
		n.all[m.Member] = s
		wires.Go(func() {
			for {
				items, ok := s.inbox.Take()
				if !ok {
					return
				}
				n.mu.Lock()
				lag := n.lag
				n.mu.Unlock()
				<-time.After(lag)
				for _, it := range items {
					if err := s.Handle(it.from, it.frame); err != nil {
						panic(err)
					}
					clear(it.frame) // it was the hub's during the call only
				}
			}
		})
		s.work(t, path)
	}
	for _, s := range n.all {
		s.SetMembers(membersOf(names...))
	}
	t.Cleanup(func() {
		for _, s := range n.all {
			require.NoError(t, s.Close(context.WithoutCancel(t.Context())))
			s.inbox.Close()
		}
		wires.Wait()
	})
	return n
}

func (n *network) node(name string) *station { return n.all[membersOf(name)[0].Member] }

func (s *station) work(t *testing.T, path string) (deregister func()) {
	t.Helper()
	deregister, err := s.Register(path, Handler(func(ctx context.Context, j job) (result, error) {
		s.jobs = append(s.jobs, j.Name) // one worker; the test reads it once all rest
		switch {
		case strings.HasPrefix(j.Name, "sleep"):
			<-time.After(time.Minute)
		case j.Name == "panic":
			panic("no")
		case j.Name == "until":
			<-ctx.Done()
			return result{}, fmt.Errorf("what it calls says: %w", ctx.Err())
		case j.Name == "away":
			return result{}, fmt.Errorf("%w: what it needs is away", ErrBusy)
		case j.Name == "fail":
			return result{}, errors.New("it is broken")
		}
		return result{By: string(s.cfg.Self.Node), Name: j.Name}, nil
	}), RouteeOptions{MailboxSize: 5})
	require.NoError(t, err)
	return deregister
}

func newRouter(t *testing.T, s *station, strategy Strategy, opts ...Option) *Typed[job, result] {
	t.Helper()
	r, err := New[job, result](s.Hub, path, strategy, opts...)
	require.NoError(t, err)
	return r
}

func keys(m map[string]int) (out []string) {
	for k := range m {
		out = append(out, k)
	}
	return out
}

// deliverSelf gives a node's own routee a message.
func (s *station) deliverSelf(j job) error {
	payload, err := sharding.Codecs[job, result]{}.EncodeMessage(j)
	if err != nil {
		return err
	}
	frame, err := protocol.AppendFrame(nil, &protocol.Route{Path: path, Payload: payload})
	if err != nil {
		return err
	}
	return s.Handle(s.cfg.Self, frame)
}

func n1(t *testing.T) *Hub { return open(t, "a").node("a").Hub }
