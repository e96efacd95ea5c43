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
		if !x.served && !x.body.isStreamed() { // it is the request itself
			x.proxy.responses.Begin()
		}
	}
}

// measureResponse measures the wait for the server's response, which is nil if there is none.
func (x *exchange) measureResponse(began time.Time, res *http.Response) {
	if res != nil {
		x.served = res.StatusCode < http.StatusInternalServerError
		x.pushes = res.ContentLength < 0 || res.StatusCode == http.StatusSwitchingProtocols
	}
	if x.served {
		raise(&x.proxy.responded)
	}
	if x.key == nil {
		return
	}
	now := time.Now()
	if res != nil {
		x.proxy.responses.Answered(now.Sub(began))
		x.proxy.shedding.note(res.StatusCode, now)
	}
	if !x.body.isStreamed() { // an upload takes as long as its client does
		x.proxy.responses.Add(began, now, !x.served && x.ctx.Err() == nil)
	}
}

// measureRead measures a part of the response's body.
func (x *exchange) measureRead(bytes int) {
	if x.served {
		raise(&x.proxy.wrote)
	}
	if x.key != nil {
		x.key.lease.AddSent(bytes)
	}
	if x.pushes && x.begun {
		x.count()
	}
	x.begun = true
}
