package consensus

import (
	"sync"

	"github.com/hashicorp/raft"
)

// When a follower rejects a pipelined request, raft stops reading the pipeline's responses. If its sender is just
// waiting for room in the pipeline, it then waits forever: the follower gets heartbeats but no entries, and a shutdown
// hangs. So the responses are always read, into a buffer.

// bufferedResponses is far more than raft sends before it notices that its reader has stopped.
const bufferedResponses = 256

type bufferedPipeline struct {
	raft.AppendPipeline
	responses chan raft.AppendFuture
	closed    chan struct{}
	stop      func()
}

func newBufferedPipeline(inner raft.AppendPipeline) *bufferedPipeline {
	p := &bufferedPipeline{
		AppendPipeline: inner, responses: make(chan raft.AppendFuture, bufferedResponses), closed: make(chan struct{}),
	}
	p.stop = sync.OnceFunc(func() { close(p.closed) })
	go p.read()
	return p
}

func (p *bufferedPipeline) read() {
	for {
		select {
		case response := <-p.AppendPipeline.Consumer():
			select {
			case p.responses <- response:
			default:
				_ = p.Close() // the next request fails, and raft leaves the pipeline
			}
		case <-p.closed:
			return
		}
	}
}

// Consumer implements raft.AppendPipeline.
func (p *bufferedPipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

// Close implements raft.AppendPipeline.
func (p *bufferedPipeline) Close() error {
	p.stop()
	return p.AppendPipeline.Close()
}
