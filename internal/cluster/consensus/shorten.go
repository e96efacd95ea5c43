package consensus

import "github.com/hashicorp/raft"

// maxAppendBytes bounds the entries of one request, which a follower must receive and write within a timeout.
const maxAppendBytes = 8 << 20

// shorten drops the entries of a request that exceed maxAppendBytes, but never the first. Raft reads from the request
// afterwards how far it has come, and sends the others next.
func shorten(q *raft.AppendEntriesRequest) {
	size := 0
	for k, entry := range q.Entries {
		size += len(entry.Data)
		if k > 0 && size > maxAppendBytes {
			clear(q.Entries[k:])
			q.Entries = q.Entries[:k]
			return
		}
	}
}

// shorteningPipeline applies shorten to a pipeline.
type shorteningPipeline struct{ raft.AppendPipeline }

// AppendEntries implements raft.AppendPipeline.
func (p shorteningPipeline) AppendEntries(q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) (
	raft.AppendFuture, error,
) {
	shorten(q)
	return p.AppendPipeline.AppendEntries(q, r)
}
