package durable

import "bytes"

// maxMoveChecks bounds the removed values that hasMoved looks for, since each takes a pass over the state.
const maxMoveChecks = 256

// hasMoved reports whether a value with unknown fields has left its place, and an equal one has appeared elsewhere.
// The unknown fields cannot follow it, because it may as well be a new value.
func hasMoved(stored image, now []byte) bool {
	if bytes.Equal(stored.all, stored.known) {
		return false
	}
	removed := map[string]int{}
	collectRemoved(stored.all, stored.known, now, removed)
	for v, n := range removed { // unordered: any one will do
		if left := bytes.Count(now, []byte(v)); left > 0 && left > bytes.Count(stored.known, []byte(v))-n {
			return true
		}
	}
	return false
}

// collectRemoved counts, by their known encoding, the values with unknown fields that now no longer has in their
// place.
func collectRemoved(was, known, now []byte, removed map[string]int) {
	if len(known) < 2 || bytes.Equal(was, known) || bytes.Equal(known, now) || len(removed) >= maxMoveChecks {
		return
	}
	if now == nil || now[0]>>5 != known[0]>>5 {
		removed[string(known)]++
		return
	}
	w, k, n := open(was), open(known), open(now)
	for i, p := range k.parts {
		switch {
		case k.major == majorMap:
			if old, there := w.at[string(p.key)]; there {
				collectRemoved(old, p.value, n.at[string(p.key)], removed)
			}
		case len(n.parts) == 0 && i < len(w.parts): // merge refuses any other removal from a list
			collectRemoved(w.parts[i].value, p.value, nil, removed)
		}
	}
}
