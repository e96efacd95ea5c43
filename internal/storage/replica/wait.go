package replica

// Readers wait until their log has advanced, and writers until the node can buffer another record. Each waits on the
// condition variable of its own log. Under overload there are thousands of them: if every commit woke them all, the
// disk's writer and the peers' frames would queue behind them for the store's lock, and replicas would seem silent.

// maxUncommitted bounds the bytes of all uncommitted records. Beyond it, Append blocks.
const maxUncommitted = 64 << 20

// hasCapacity reports whether the node can buffer another record; s.mu is held. Blocked shards take no more records,
// and those that they have must not hold up other shards.
func (s *Store) hasCapacity() bool {
	all := s.machine.UncommittedBytes()
	return all < 4*s.maxUncommitted && all-s.blockedBytes < s.maxUncommitted
}

// mayAppend also admits one record of a log that has none uncommitted, so that a slow replica of other shards does not
// stop this one. s.mu is held.
func (l *shardLog) mayAppend() bool {
	s := l.store
	if s.hasCapacity() {
		return true
	}
	end, _ := s.machine.End(l.place, l.epoch)
	return s.machine.UncommittedBytes() < 4*s.maxUncommitted && l.cursor.Outer(end) <= l.Durable()
}

// wait releases the store's lock until the log advances, ends or is blocked, or the store closes.
func (l *shardLog) wait() {
	l.waiters++
	l.store.waiting[l] = struct{}{}
	l.changed.Wait()
	l.waiters--
	if l.waiters == 0 {
		delete(l.store.waiting, l)
	}
}

// waitForCapacity is like wait, and also returns when there is capacity or the disk refuses writes.
func (l *shardLog) waitForCapacity() {
	l.store.tickSoon()
	l.store.isFull = true
	l.appends++
	l.wait()
	l.appends--
}

// wakeWriters wakes the writers of all logs once there is capacity, so that busy shards cannot take it all. s.mu is
// held.
func (s *Store) wakeWriters() {
	if !s.isFull || !s.hasCapacity() {
		return
	}
	s.isFull = false
	for l := range s.waiting {
		if l.appends > 0 {
			l.changed.Broadcast()
		}
	}
}

// reviewWaiters wakes those whose wait has ended for a reason outside their log. It follows each tick; s.mu is held.
func (s *Store) reviewWaiters() {
	s.blockedBytes = 0
	if s.machine.UncommittedBytes() >= s.maxUncommitted {
		s.blockedBytes = s.machine.BlockedBytes()
	}
	s.wakeWriters()
	for l := range s.waiting {
		switch {
		case l.blocked() != nil, l.appends > 0 && (l.mayAppend() || s.cfg.Disk.Admits(l.place, nil) != nil):
			l.changed.Broadcast()
		case l.appends > 0:
			s.tickSoon()
		}
	}
}

func (l *shardLog) wake() {
	l.store.mu.Lock()
	defer l.store.mu.Unlock()
	l.changed.Broadcast()
}

func (s *Store) wakeAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for l := range s.waiting {
		l.changed.Broadcast()
	}
}
