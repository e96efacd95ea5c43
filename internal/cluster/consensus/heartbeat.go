package consensus

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Raft handles a heartbeat on the goroutine of its connection, so that a slow disk causes no election. That handler
// writes the term unsynchronized with Raft's main goroutine, and can overwrite a newer term in which the server has
// voted (hashicorp/raft#695). So only a heartbeat that changes neither term nor role takes this fast path, and the term
// cannot rise while it runs. All other heartbeats go to the main goroutine, like any other request.

// currentTermKey is the key of the term in Raft's stable store.
const currentTermKey = "CurrentTerm"

// inbound routes the requests of other servers to Raft.
type inbound struct {
	requests chan raft.RPC             // to the main goroutine
	raft     atomic.Pointer[raft.Raft] // nil until it runs
	closing  <-chan struct{}

	mu   sync.RWMutex  // held to raise term, and for reading during a heartbeat on the fast path
	term atomic.Uint64 // the highest that Raft has begun to store; Raft's own follows after the write
}

// Consumer implements raft.Transport, as does the following.
func (t addressed) Consumer() <-chan raft.RPC { return t.inbound.requests }

func (t addressed) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if !t.inbound.fastPath(rpc, handle) {
			t.inbound.enqueue(rpc)
		}
	})
}

// fastPath handles a heartbeat if that is safe, and reports whether it was.
func (in *inbound) fastPath(rpc raft.RPC, handle func(raft.RPC)) bool {
	q, ok := rpc.Command.(*raft.AppendEntriesRequest)
	r := in.raft.Load()
	if !ok || r == nil {
		return false
	}
	in.mu.RLock()
	defer in.mu.RUnlock()
	term := r.CurrentTerm()
	outdated := q.Term < term // Raft only rejects it
	current := q.Term == term && term == in.term.Load() && r.State() == raft.Follower
	if outdated || current {
		handle(rpc)
	}
	return outdated || current
}

func (in *inbound) enqueue(rpc raft.RPC) {
	select {
	case in.requests <- rpc:
	case <-in.closing: // the connection ends with the transport
	}
}

// forward passes on the transport's other requests until the plane is closed.
func (in *inbound) forward(from <-chan raft.RPC) {
	for {
		select {
		case rpc := <-from:
			admitCandidate(rpc, in.raft.Load())
			in.enqueue(rpc)
		case <-in.closing:
			return
		}
	}
}

// fencedTerms closes the fast path for the current term before a higher one is stored.
type fencedTerms struct {
	raft.StableStore
	inbound *inbound
}

// SetUint64 implements raft.StableStore. A heartbeat on the fast path may call it too, but never with a higher term.
func (s fencedTerms) SetUint64(key []byte, value uint64) error {
	if in := s.inbound; string(key) == currentTermKey && value > in.term.Load() {
		in.mu.Lock()
		in.term.Store(value)
		in.mu.Unlock()
	}
	return s.StableStore.SetUint64(key, value)
}
