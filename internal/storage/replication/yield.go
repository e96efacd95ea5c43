package replication

import "slices"

// A disk can come back without its last writes, and the Raft log cannot know that. If its node then became owner, it
// would truncate acknowledged records on the followers. So such a follower replies Ahead, and the owner yields: it
// asks for a set without its own store. It has served nothing by then, since its first record is not committed.
//
// A follower cannot always tell whether its additional records were acknowledged. It assumes so while the owner is
// unconfirmed, which lasts from the start of the owner's process, or a failure of its disk, until its replica has
// agreed with the set. A running standby that succeeds a failed owner is confirmed, so an ordinary failover rebuilds no
// replica.

// isAhead reports whether this replica has changes that a new owner lacks, and that may have been acknowledged.
func (s *shard) isAhead(msg *Message) bool {
	first := slices.IndexFunc(msg.Records, func(r Record) bool { return r.Term == msg.Term })
	if first < 0 || !s.isComplete() {
		return false
	}
	// An earlier message may have brought the term: a part of a long log, or the answer to Sync.
	if !s.head.Term.Less(msg.Term) && (!msg.Unconfirmed || s.head.Lags || !s.conflictsWith(msg.Records[first].Mark)) {
		return false
	}
	if msg.Records[first].Mark.At <= s.head.Applied.At {
		return true // only committed records are applied
	}
	last := msg.Mark // the owner's last change: first records of terms do not count
	for _, r := range msg.Records[:first] {
		if r.HasRows() {
			last = r.Mark
		}
	}
	if !msg.Unconfirmed || last.At >= s.base.At && !s.has(last) {
		return false
	}
	differs := func(r Record) bool { return r.Mark.At == s.base.At && r.Mark != s.base }
	return slices.ContainsFunc(msg.Records, differs) ||
		slices.ContainsFunc(s.span(max(last.At, s.base.At), s.end()), Record.HasRows)
}

// conflictsWith reports whether the log has a different record at a mark's position.
func (s *shard) conflictsWith(k Mark) bool { return k.At >= s.base.At && k.At <= s.end() && !s.has(k) }

// showsAhead reports whether a replica's answer says that it is ahead. One that has applied records beyond the owner's
// log has nothing left to compare, and acknowledges its own position.
func (s *shard) showsAhead(reply *Message) bool {
	return reply.Kind == Ahead || reply.Kind == Ack && reply.Mark.At > s.end()
}
