package proxy

import (
	"errors"
	"time"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/proxy/idle"
	"github.com/droverhq/drover/sharding"
)

// A session is the use of a key that a move waits for, such as a match. Under wait_for = "streams" it lasts while the
// key has an exchange, and under "keys" until the key is released. Under "requests" there are none.

const (
	// sessionGap is the pause that a session outlasts, so that a client can reconnect. Younger sessions may be single
	// requests, so they do not crowd a shard.
	sessionGap = time.Second
	// minSessions is how many sessions it takes to judge the number of shards.
	minSessions = 30
)

var errFewShards = errors.New("there are too few shards, so moves can cut sessions: " +
	"run drover cluster reshard until there are ten shards for each concurrent session")

// beginSession precedes a new exchange. Proxy.mu must be held.
func (k *key) beginSession(now time.Time) {
	if !k.hasSession() && now.Sub(k.lastUsed) > sessionGap {
		k.session = now
	}
}

// hasSession requires Proxy.mu.
func (k *key) hasSession() bool {
	switch k.proxy.cfg.Type.Proxy.WaitFor {
	case config.WaitForStreams:
		return len(k.exchanges) > 0
	case config.WaitForKeys:
		return len(k.exchanges) > 0 || !k.lastUsed.IsZero()
	}
	return false
}

func (u *usage) noteSession(k *key) {
	if !k.hasSession() {
		return
	}
	if u.sessions == nil {
		u.sessions = map[*key]struct{}{}
	}
	u.sessions[k] = struct{}{}
}

// newestSession returns idle.Use.Newest and Crowded.
func (u *usage) newestSession(now time.Time) (began time.Time, crowded bool) {
	lasting := 0
	for k := range u.sessions {
		if !k.hasSession() {
			delete(u.sessions, k)
			continue
		}
		if now.Sub(k.session) >= sessionGap {
			lasting++
		}
		if lasting > idle.MaxSessions {
			return time.Time{}, true
		}
		if k.session.After(began) {
			began = k.session
		}
	}
	return began, false
}

// warnIfCutShort precedes the end of the key's exchanges in a handoff.
func (k *key) warnIfCutShort() {
	p := k.proxy
	p.mu.Lock()
	cut := k.hasSession() && p.departures.table.CutsShort(time.Now(), p.movePolicy(), k.shardEpoch(), k.session)
	p.mu.Unlock()
	if cut {
		p.warn("a move has cut a session before proxy.move_wait", errFewShards)
	}
}

// hasTooFewShards reports whether most sessions on this node share their shard. With ten shards for each, a tenth do.
func (p *Proxy) hasTooFewShards() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, sessions, alone, byShard := time.Now(), 0, 0, map[sharding.ShardID]int{}
	for _, k := range p.keys {
		if k.hasSession() && now.Sub(k.session) >= sessionGap {
			sessions++
			byShard[k.shard]++
		}
	}
	for _, n := range byShard {
		if n == 1 {
			alone++
		}
	}
	return sessions >= minSessions && alone < sessions/2 && p.cfg.Type.Proxy.MoveWait > 0
}
