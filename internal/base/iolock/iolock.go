// Package iolock has a mutex for holders that sleep, or wait for a disk or the network.
//
// In a testing/synctest bubble, time advances only while all goroutines are blocked, and one that waits for a
// sync.Mutex does not count as blocked. If the holder needs time to pass, both wait forever. Waiting for this mutex
// counts.
package iolock

import "sync"

// Mutex is a mutual exclusion lock. Waiters get it in the order of their arrival. The zero value is unlocked.
type Mutex struct {
	mu      sync.Mutex
	held    bool
	waiters []chan struct{}
}

// Lock waits until the mutex is free, and takes it.
func (m *Mutex) Lock() {
	m.mu.Lock()
	if !m.held {
		m.held = true
		m.mu.Unlock()
		return
	}
	turn := make(chan struct{})
	m.waiters = append(m.waiters, turn)
	m.mu.Unlock()
	<-turn
}

// TryLock takes the mutex if it is free, and reports whether it has.
func (m *Mutex) TryLock() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	free := !m.held
	m.held = true
	return free
}

// Unlock frees the mutex, or passes it to the first waiter.
func (m *Mutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case !m.held:
		panic("iolock: unlock of an unlocked mutex")
	case len(m.waiters) == 0:
		m.held, m.waiters = false, nil
	default:
		close(m.waiters[0])
		m.waiters = m.waiters[1:]
	}
}
