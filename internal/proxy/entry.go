package proxy

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/base/keyrule"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/net/forward"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	// ownerWait is how much longer than a handoff a request waits for an owner.
	ownerWait = 5 * time.Second
	// askTimeout is short, because an ask that went to a failed owner gets no reply.
	askTimeout = time.Second
	minBackoff = 5 * time.Millisecond
	maxBackoff = 200 * time.Millisecond
)

// serveClient handles a request on the public listener.
func (p *Proxy) serveClient(w http.ResponseWriter, r *http.Request) {
	forward.EscapePath(r.URL)
	id, err := p.rule.Key(r)
	switch {
	case clientOf(r).excess:
		w.Header().Set("Connection", "close")
		p.refuse(w, errConnections, errConnections.Error())
	case r.Method == http.MethodConnect:
		p.refuse(w, errBadRequest, "CONNECT is not supported")
	case p.isOwnPath(r):
		p.refuse(w, errNotFound, errNotFound.Error())
	case err != nil:
		p.refuse(w, errBadRequest, err.Error())
	case id == "" && !p.cfg.Hosts:
		p.refuse(w, errNotFound, errNotFound.Error())
	default:
		if !strings.EqualFold(r.Header.Get("Upgrade"), "websocket") {
			r.Header.Del("Upgrade") // another protocol, such as h2c, could carry requests for other keys
		}
		q := &request{proxy: p, w: w, in: r, id: id, fromClient: true, expects: r.Header.Get("Expect") != ""}
		q.serve(forward.RewriteClient, q.route, p.failClient)
	}
}

// isOwnPath reports whether a server could take a request for one of those that are meant for the node.
func (p *Proxy) isOwnPath(r *http.Request) bool {
	return slices.ContainsFunc(p.ownPaths, func(own []string) bool {
		isOwn := func(path string) bool { return slices.EqualFunc(resolvedSegments(path), own, strings.EqualFold) }
		return isOwn(r.URL.Path) || slices.ContainsFunc(keyrule.WithoutParameters(r.URL), isOwn)
	})
}

// resolvedSegments returns the most lenient reading of a decoded path, without dot segments.
func resolvedSegments(decoded string) []string {
	return keyrule.Segments(path.Clean("/" + strings.Join(keyrule.Segments(decoded), "/")))
}

func (p *Proxy) failClient(w http.ResponseWriter, r *http.Request, err error) {
	if errors.Is(context.Cause(r.Context()), errTimeout) {
		err = fmt.Errorf("%w: if the server is only slow, raise proxy.idle_timeout", errTimeout)
		w.Header().Set("Connection", "close")
	} else if r.Context().Err() != nil { // the client has gone
		panic(http.ErrAbortHandler)
	}
	f := failureOf(err)
	if f != errBadRequest && f != errMoved {
		p.warn("a proxied request has failed", err)
	}
	p.refuse(w, f, f.Error())
}

// route sends a client's request to the server that has its key.
func (q *request) route(out *http.Request) (res *http.Response, err error) {
	if q.id == "" {
		res, err = q.sendToAny(out)
	} else {
		res, err = q.sendToOwner(out)
	}
	if err == nil {
		q.proxy.answered.Add(1)
	}
	return res, err
}

// mayRetry reports whether an attempt has failed before any server can have seen the request.
func (q *request) mayRetry(err error) bool {
	return errors.Is(err, errUnavailable) && !q.body.started.Load()
}

// sendToAny tries this node's server first if it is healthy and not draining. It tries it again last, since all may be
// draining or fail their health checks.
func (q *request) sendToAny(out *http.Request) (*http.Response, error) {
	p, ctx, deadline := q.proxy, q.in.Context(), time.Now().Add(ownerWait)
	if !p.isFailing() && !p.isDraining() {
		res, err := q.sendToServer(out.Clone(ctx), 0)
		if !q.mayRetry(err) {
			return res, err
		}
	}
	hosts := p.otherHosts()
	for _, i := range rand.Perm(len(hosts)) {
		res, err := q.sendTo(out.Clone(ctx), location{Owner: hosts[i]})
		if !q.mayRetry(err) || time.Now().After(deadline) {
			return res, err
		}
	}
	return q.sendToServer(out, 0)
}

// isDraining reports whether this node shuts down, or has been drained of the type.
func (p *Proxy) isDraining() bool {
	members := p.cluster.Members()
	i := slices.IndexFunc(members, func(m protocol.MemberRecord) bool { return m.Member == p.cfg.Self })
	return p.waitsEnd.Load() != nil || i >= 0 && p.drains(&members[i])
}

func (p *Proxy) drains(m *protocol.MemberRecord) bool {
	return m.Draining || slices.Contains(m.DrainingTypes, p.name)
}

// otherHosts returns the nodes that may take a request without a key. Each refuses it if its server is failing.
func (p *Proxy) otherHosts() (hosts []sharding.Member) {
	silent := p.cluster.Silent()
	for _, m := range p.cluster.Members() {
		reachable := m.Member != p.cfg.Self && !slices.Contains(silent, m.Member)
		if reachable && !p.drains(&m) && slices.Contains(m.Hosts, p.name) {
			hosts = append(hosts, m.Member)
		}
	}
	return hosts
}

// sendToOwner tries again for as long as no server can have seen the request, and its time lasts.
func (q *request) sendToOwner(out *http.Request) (*http.Response, error) {
	p, ctx := q.proxy, q.in.Context()
	out.Header.Set(headerKey, url.PathEscape(q.id))
	deadline := time.Now().Add(p.cfg.HandoffTimeout + ownerWait)
	for backoff := time.Duration(0); ; backoff = min(max(2*backoff, minBackoff), maxBackoff) {
		var res *http.Response
		to, err := p.locate(ctx, q.id, backoff == 0)
		if err == nil {
			res, err = q.sendTo(out, to)
		}
		if !q.mayRetry(err) || time.Now().After(deadline) || p.cluster.NoSuccessor(p.name) {
			return res, err
		}
		if wait.For(ctx, backoff) != nil {
			return nil, err
		}
		out = out.Clone(ctx) // the transport may still be reading the previous one
	}
}

// locate returns the owner of a key. Unless it takes that from the shard map, it also activates the key.
func (p *Proxy) locate(ctx context.Context, id string, useMap bool) (location, error) {
	if r := p.cluster.Shards.Locate(p.name, id); useMap && r != nil && r.State == protocol.Homed {
		return location{Owner: r.Owner, Epoch: r.Epoch}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	reply, err := p.cluster.Shards.Ask(ctx, p.name, id, activatePayload, protocol.Command{})
	if err != nil {
		return location{}, fmt.Errorf("%w: %w", errUnavailable, err)
	}
	to, err := codecs.DecodeReply(reply)
	if to.Full {
		return to, errKeys
	}
	return to, err
}

// sendTo makes one attempt.
func (q *request) sendTo(out *http.Request, to location) (*http.Response, error) {
	p := q.proxy
	if q.id != "" {
		out.Header.Set(headerEpoch, strconv.FormatUint(uint64(to.Epoch), 10))
	}
	if to.Owner == p.cfg.Self {
		return q.sendToServer(out, to.Epoch)
	}
	out.Header.Set(headerType, string(p.name))
	if q.expects {
		out.Header.Set(headerExpect, "1")
	}
	if q.body.isStreamed() { // so that it is still unread if the owner refuses
		out.Header.Set("Expect", "100-continue")
	}
	x := q.newExchange()
	x.to = to
	p.mu.Lock()
	p.relayed[x] = struct{}{}
	p.mu.Unlock()
	return x.roundTrip(p.toPeers, to.Owner.Incarnation.String(), out)
}
