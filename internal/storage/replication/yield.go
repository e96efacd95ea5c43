package replication

import "slices"

// A disk can come back without what it wrote in its last moments, and the log cannot know that. If it then becomes
// owner, it would cut off acknowledged records in the other copy. So that copy answers Ahead, and the owner asks for a
// set without its own store. It has served nothing by then, since its first record is not sure.
//
// The other copy cannot always tell whether what it has more was acknowledged. It takes that for granted while the
// owner doubts its log, which it does from the start of its process until it has been in step with the set. A standby
// that takes over from a failed owner has no doubts, so an ordinary failover copies nothing anew.

// isAhead says that a new owner lacks changes which this copy has, and which may have been acknowledged.
func (s *shard) isAhead(msg *Message) bool {
	first := slices.IndexFunc(msg.Records, func(r Record) bool { return r.Term == msg.Term })
	if first < 0 || !s.isWhole() {
		return false
	}
	// An earlier message may have brought the term: a part of a long log, or the answer to Sync.
	if !s.head.Term.Less(msg.Term) && (!msg.Doubts || s.head.Lags || !s.conflictsWith(msg.Records[first].Mark)) {
		return false
	}
	if msg.Records[first].Mark.At <= s.head.Applied.At {
		return true // rows come from sure records alone
	}
	last := msg.Mark // the owner's last change: first records of terms do not count
	for _, r := range msg.Records[:first] {
		if r.HasRows() {
			last = r.Mark
		}
	}
	if !msg.Doubts || last.At >= s.base.At && !s.has(last) {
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
func (s *shard) showsAhead(answer *Message) bool {
	return answer.Kind == Ahead || answer.Kind == Ack && answer.Mark.At > s.end()
}
