package proxy

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strconv"
	"strings"

	"github.com/droverhq/drover/internal/net/forward"
	"github.com/droverhq/drover/sharding"
)

// maxDiscard is how much of a response to the node's own request is read, so that its connection can be reused.
const maxDiscard = 64 << 10

// servePeer handles a request from an entry node.
func (s *Server) servePeer(w http.ResponseWriter, r *http.Request) {
	p := s.proxies[r.Header.Get(headerType)]
	id, err := url.PathUnescape(r.Header.Get(headerKey))
	epoch, _ := strconv.ParseUint(r.Header.Get(headerEpoch), 10, 64) // no key has the epoch 0
	if p == nil || err != nil || id == "" && (!p.cfg.Hosts || p.isFailing() || p.stopping.Load()) {
		refusePeer(w, r, errUnavailable)
		return
	}
	if p.isOwnPath(r) { // the entry node may not know the path
		refusePeer(w, r, errNotFound)
		return
	}
	if r.Host == p.cfg.Self.Incarnation.String() { // the client sent none, so Transport took it from the URL
		r.Host = ""
	}
	q := &request{proxy: p, w: w, in: r, id: id, expects: r.Header.Get(headerExpect) != ""}
	send := func(out *http.Request) (*http.Response, error) { return q.sendToServer(out, sharding.Epoch(epoch)) }
	q.serve(rewritePeer, send, refusePeer)
}

func rewritePeer(r *httputil.ProxyRequest) {
	forward.KeepHeaders(r, "Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto")
}

// sendToServer sends a request to this node's server. If it has a key, that must be active under the epoch.
func (q *request) sendToServer(out *http.Request, epoch sharding.Epoch) (*http.Response, error) {
	p, x := q.proxy, q.newExchange()
	if err := p.admit(x, epoch); err != nil {
		return nil, x.fail(err)
	}
	if err := x.awaitLease(); err != nil {
		return nil, x.fail(err)
	}
	if err := x.awaitCurrent(); err != nil {
		return nil, x.fail(err)
	}
	out.Header.Del(headerType)
	out.Header.Del(headerExpect)
	out.Header.Del("Expect") // the entry node may have added it
	if q.expects && q.body.isStreamed() {
		out.Header.Set("Expect", "100-continue")
	}
	return x.roundTrip(p.toServer, p.server, out)
}

// admit registers an exchange with the server.
func (p *Proxy) admit(x *exchange, epoch sharding.Epoch) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return errUnavailable
	}
	if len(p.local) >= p.cfg.Type.Proxy.MaxConnections {
		return errConnections
	}
	if x.id != "" {
		k := p.keys[x.id]
		if k == nil || k.epoch != epoch || k.stopping {
			return errUnavailable
		}
		if p.holdsLocked(k) {
			return errUnavailable
		}
		k.beginSession(x.began)
		x.key, k.exchanges[x] = k, struct{}{}
		p.departures.note(x)
		k.lease.AddConnections(1)
	}
	p.local[x] = struct{}{}
	return nil
}

// call gets a path from the server, or posts a key to it. A status of failsFrom or more is an error.
func (p *Proxy) call(ctx context.Context, path string, k *key, failsFrom int) error {
	method, body, header := http.MethodGet, "", http.Header{"User-Agent": {"drover"}}
	if k != nil {
		method, body = http.MethodPost, k.id
		header.Set("Content-Type", "text/plain; charset=utf-8")
		header.Set(headerKey, url.PathEscape(k.id))
		header.Set(headerEpoch, strconv.FormatUint(uint64(k.epoch), 10))
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+p.server+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header = header
	res, err := p.toServer.RoundTrip(req)
	if err != nil {
		return fmt.Errorf("%s %s: %w", method, req.URL, err)
	}
	defer res.Body.Close()
	_, _ = io.CopyN(io.Discard, res.Body, maxDiscard) // only the status counts
	if res.StatusCode >= failsFrom {
		return fmt.Errorf("%s %s: %w", method, req.URL, statusError(res.StatusCode))
	}
	return nil
}
