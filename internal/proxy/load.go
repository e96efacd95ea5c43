package proxy

import (
	"net/http"
	"time"
)

// Only the owner measures an exchange. A message is a request, a read from a client's WebSocket, or a further part that
// the server pushes to a client. So a room's traffic grows with its listeners.

func (x *exchange) count() {
	if x.key != nil {
		x.key.lease.Count()
	}
}

// isTimed reports whether the wait for the response says anything about the server. An upload takes as long as its
// client does.
func (x *exchange) isTimed() bool { return x.key != nil && !x.body.isStreamed() }

// measureRequest precedes measureResponse.
func (x *exchange) measureRequest() {
	if x.isTimed() {
		x.proxy.responses.Begin()
	}
}

// measureResponse measures the wait for the server's response, which is nil if there is none.
func (x *exchange) measureResponse(began time.Time, res *http.Response) {
	if res != nil {
		x.served = res.StatusCode < http.StatusInternalServerError
		x.accepted = x.key != nil && res.StatusCode < http.StatusBadRequest
		x.pushes = res.ContentLength < 0 || res.StatusCode == http.StatusSwitchingProtocols
	}
	if x.served {
		raise(&x.proxy.responded)
	}
	now := time.Now()
	if x.key != nil && res != nil && x.in.Method != http.MethodOptions {
		x.proxy.shedding.note(res.StatusCode, now)
	}
	if x.isTimed() {
		x.proxy.responses.End(now.Sub(began), res != nil)
		x.proxy.responses.Add(began, now, !x.served && x.ctx.Err() == nil)
	}
}

// measureRead measures a part of the response's body.
func (x *exchange) measureRead(bytes int) {
	if x.served {
		raise(&x.proxy.wrote)
	}
	if x.accepted {
		raise(&x.proxy.shedding.streamed)
	}
	if x.key != nil {
		x.key.lease.AddSent(bytes)
	}
	if x.pushes && x.begun {
		x.count()
	}
	x.begun = true
}

// inUseFor is how long a key counts as in use after its last request.
const inUseFor = time.Minute

// Served returns the keys that the server has, and whether each is in use.
func (p *Proxy) Served() map[string]bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	served, now := make(map[string]bool, len(p.keys)), time.Now()
	for id, k := range p.keys {
		served[id] = len(k.exchanges) > 0 || now.Sub(k.lastUsed) < inUseFor
	}
	return served
}
