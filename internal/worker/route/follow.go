package route

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/api/wire"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/sharding"
)

const (
	// pollTimeout is how long a node waits for a change. It is short, because the answer also shows that the node is
	// alive, and that a name is still unknown.
	pollTimeout = 250 * time.Millisecond
	// pollInterval is the least time between two requests for the map.
	pollInterval = 10 * time.Millisecond
	// A node has answerTimeout to begin its answer, and fetchTimeout to finish it.
	answerTimeout = 2 * time.Second
	fetchTimeout  = 30 * time.Second
	// staleTime is how long requests may wait without a change of the map before another node is asked. One that is cut
	// off from the leader still answers.
	staleTime   = time.Second
	maxMapBytes = 256 << 20
)

// rejection is an answer that another attempt will not change.
type rejection struct{ error }

// follow keeps the table current until ctx ends. It stays with a node while that works, because only a node that knows
// the table's revision can send just the changes. It returns an error if all nodes reject it before it has had a map.
func (r *Router) follow(ctx context.Context) error {
	hosts := r.cfg.Nodes.Hosts
	defer r.cfg.Nodes.HTTP.CloseIdleConnections()
	failed, rejected := 0, 0 // requests in a row
	whole, progress := true, time.Now()
	for node := rand.N(len(hosts)); ; {
		host, began := hosts[node%len(hosts)], time.Now()
		view, err := r.fetch(ctx, host, whole)
		if ctx.Err() != nil {
			return nil
		}
		r.following.Store(err == nil)
		pause := pollInterval
		_, whole = errors.AsType[rejection](err) // the address may lead to a new cluster
		if err == nil {
			r.table.apply(view)
			if failed > 0 {
				r.cfg.Logger.Info("following the shard map", "node", host)
			}
			failed, rejected = 0, 0
		} else {
			failed++
			if whole {
				rejected++
			}
			if _, revision := r.table.version(); revision == 0 && rejected >= len(hosts) {
				return err
			}
			if failed <= len(hosts) {
				r.cfg.Logger.Warn("no shard map from this node; routing by the last one", "node", host, "error", err)
			}
			if failed >= len(hosts) {
				pause = pollTimeout
			}
		}
		if view != nil {
			progress = time.Now()
			r.table.missed.Store(false)
		}
		wanted := r.table.missed.Load() || r.table.waiting.Load() > 0
		if err != nil || wanted && time.Since(progress) > staleTime {
			r.table.missed.Store(false)
			r.cfg.Nodes.Transport.Leave(host)
			node, progress = node+1, time.Now()
		}
		_ = wait.For(ctx, pause-time.Since(began)) // the next request notices the end
	}
}

// fetch waits for the changes since the table's revision, or asks for the whole map. It returns nil if there are none.
func (r *Router) fetch(ctx context.Context, host string, whole bool) (*spec.RoutingView, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	cluster, revision := r.table.version()
	since, header := uint64(0), http.Header{}
	if !whole && revision > 0 {
		since = revision
		header.Set("Drover-Cluster", cluster)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf(
		"%s://%s/cluster/map/%s?after=%d&changes=1&timeout=%s",
		r.cfg.Nodes.Scheme, host, url.PathEscape(string(r.cfg.Type)), since, pollTimeout), nil)
	if err != nil {
		return nil, err
	}
	req.Header = header
	if err := r.cfg.Nodes.Authorize(header); err != nil {
		return nil, err
	}
	silence := time.AfterFunc(answerTimeout, cancel)
	res, err := r.cfg.Nodes.HTTP.Do(req)
	if !silence.Stop() && err != nil {
		return nil, fmt.Errorf("no answer within %s", answerTimeout)
	} else if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, maxMapBytes))
	switch {
	case err != nil || res.StatusCode == http.StatusNoContent:
		return nil, err
	case res.StatusCode != http.StatusOK:
		return nil, problemOf(host, res.StatusCode, body)
	}
	view, err := parseMap(body, since)
	if err != nil {
		return nil, rejection{fmt.Errorf("%s: %w", host, err)}
	}
	if view.Cluster == cluster && view.Revision < revision { // the node lags
		return nil, nil
	}
	return view, nil
}

func problemOf(host string, status int, body []byte) error {
	var p wire.Problem
	if json.Unmarshal(body, &p) != nil || p.Kind() == "" {
		return fmt.Errorf("%s answered %d, but not as a Drover node does: check --address", host, status)
	}
	err := fmt.Errorf("%s answered %d: %s", host, status, p.Detail)
	if p.Hint != "" {
		err = fmt.Errorf("%w (%s)", err, p.Hint)
	}
	if status < http.StatusInternalServerError && status != http.StatusTooManyRequests {
		return rejection{err}
	}
	return err
}

// parseMap returns a map that table.apply can take at the revision since.
func parseMap(body []byte, since uint64) (*spec.RoutingView, error) {
	var v spec.RoutingView
	isInvalid := func(s spec.ShardOwnerView) bool { return uint32(s.Shard) >= v.Shards || s.Owner >= len(v.Nodes) }
	err := json.Unmarshal(body, &v)
	if err != nil || v.Changes == nil || v.Changes.Since != 0 && v.Changes.Since != since || v.Revision == 0 ||
		v.Shards == 0 || v.Shards > sharding.MaxShards || slices.ContainsFunc(v.Changes.Shards, isInvalid) {
		return nil, errors.New("the answer is not the map of a worker type: check --address, and upgrade the nodes")
	}
	return &v, nil
}
