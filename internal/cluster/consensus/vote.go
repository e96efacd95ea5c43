package consensus

import "github.com/hashicorp/raft"

// Raft stores a vote in two writes: the term, then the candidate. A crash between them turns the previous vote into one
// of the new term, which Raft then repeats without comparing logs (hashicorp/raft#661). So the candidate is written
// first. A crash then changes only the vote of an earlier term, and requests of that term are rejected, because the
// current term was stored before.

// The keys of a vote in Raft's stable store.
const (
	voteTermKey      = "LastVoteTerm"
	voteCandidateKey = "LastVoteCand"
)

// orderedVotes defers the write of a vote's term until its candidate is stored. Only Raft's main goroutine votes.
type orderedVotes struct {
	raft.StableStore
	term uint64 // of the vote that is being stored
}

// SetUint64 implements raft.StableStore, as does the following.
func (s *orderedVotes) SetUint64(key []byte, value uint64) error {
	if string(key) != voteTermKey {
		return s.StableStore.SetUint64(key, value)
	}
	s.term = value
	return nil
}

func (s *orderedVotes) Set(key, value []byte) error {
	if err := s.StableStore.Set(key, value); err != nil || string(key) != voteCandidateKey {
		return err
	}
	return s.StableStore.SetUint64([]byte(voteTermKey), s.term)
}
