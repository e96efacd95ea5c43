package host

import (
	"crypto/sha256"
	"hash"
	"runtime"
	"sync"
	"sync/atomic"
)

// hashChunk is how many bytes are hashed between two checks for cancellation. A shorter input is not worth a goroutine.
const hashChunk = 32 << 10

// hasher computes the digest of a call's input on another processor while the strategy runs. Without SHA extensions,
// hashing a large input takes about as long as deciding. Each start is followed by one wait or cancel.
type hasher struct {
	input      []byte
	background bool
	done       sync.WaitGroup
	cancelled  atomic.Bool
	sum        Digest // zero unless the goroutine has hashed all of the input

	// These are kept so that a call allocates nothing.
	state hash.Hash
	run   func()
}

// start begins to hash input, which must not change until wait or cancel has returned.
func (h *hasher) start(input []byte) {
	h.input, h.sum = input, Digest{}
	// A single processor would take the time from the strategy's budget.
	if h.background = len(input) > hashChunk && runtime.GOMAXPROCS(0) > 1; !h.background {
		return
	}
	if h.run == nil {
		h.state, h.run = sha256.New(), h.hash
	}
	h.cancelled.Store(false)
	h.done.Add(1)
	go h.run()
}

func (h *hasher) hash() {
	defer h.done.Done()
	h.state.Reset()
	for at := 0; at < len(h.input); at += hashChunk {
		if h.cancelled.Load() {
			return
		}
		h.state.Write(h.input[at:min(at+hashChunk, len(h.input))])
	}
	h.state.Sum(h.sum[:0])
}

// wait returns the digest.
func (h *hasher) wait() Digest {
	if h.done.Wait(); !h.background {
		h.sum = sha256.Sum256(h.input)
	}
	h.input = nil
	return h.sum
}

// cancel returns the digest if it is ready, and otherwise zero.
func (h *hasher) cancel() Digest {
	h.cancelled.Store(true)
	h.done.Wait()
	h.input = nil
	return h.sum
}
