package httpapi

// GET /cluster/map/{type} can have thousands of waiting clients, and megabytes. So the requests for a type share their
// work: one goroutine watches the map for all that wait, and one request encodes it for all that need it.

import (
	"context"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

const (
	// After encoding a map, a node does not encode it again for encodeInterval, and encodeTimePerShard for each shard.
	encodeInterval     = 100 * time.Millisecond
	encodeTimePerShard = time.Microsecond
	// mapPollInterval is the least time between two looks at a map for which requests wait.
	mapPollInterval = 20 * time.Millisecond
	// mapIdleTime is how long a watcher runs without a change. Requests that still wait then start another.
	mapIdleTime = time.Minute
)

var directRoutes = []route{{
	method:  http.MethodGet,
	pattern: "/cluster/map/{type}",
	access:  anyToken,
	summary: "Show the owners of a type's shards with their addresses, for clients that route",
	query: []param{
		{Name: "after", Doc: "a revision: wait until the map has a higher one"},
		{Name: "changes", Doc: "list only what has changed since after, for a worker type", OneOf: []string{"1"}},
		{Name: "timeout", Doc: "how long to wait with after, before answering 204: 1ms to 5m, default 30s"},
	},
	status:     200,
	reply:      spec.RoutingView{},
	mayTimeOut: true,
	problems:   []problem.Kind{problem.UnknownType, problem.Unavailable, problem.Busy},
	ownTime:    true,
	handle:     (*Server).routingMap,
}}

// sharedMap is what the requests for the map of one type share.
type sharedMap struct {
	turn    chan struct{} // has an element while a request encodes
	begun   atomic.Uint64 // counts the encodings
	encoded atomic.Pointer[encodedMap]
	history mapHistory

	mu     sync.Mutex
	change *mapChange // the latest, or nil
}

// encodedMap is immutable.
type encodedMap struct {
	text    []byte
	of      Routing
	cluster string
	number  uint64 // in sharedMap.begun
	at      time.Time
}

// mapChange is a wait for the map to leave a revision. The other fields are set when done is closed.
type mapChange struct {
	from uint64
	done chan struct{}
	next Routing
	err  error
}

func (s *Server) routingMap(c *call) error {
	t := sharding.TypeName(c.params[0])
	after, timeout, err := mapParams(c)
	if err != nil {
		return err
	}
	r, err := s.node.Routing(t)
	if err != nil {
		return s.withTypes(t, err)
	}
	found, known := s.sharedMaps.Load(t)
	if !known {
		found, _ = s.sharedMaps.LoadOrStore(t, &sharedMap{turn: make(chan struct{}, 1)})
	}
	m := found.(*sharedMap)
	wantsChanges := c.query.Has("changes")
	if wantsChanges {
		if err := checkChanges(c, t, &r); err != nil {
			return err
		}
		m.history.observe(&r) // it may be the client's revision
	}
	if c.query.Has("after") && r.Revision <= after {
		err = s.awaitMap(c, m, t, &r, after, timeout)
		if err != nil {
			return s.withTypes(t, err)
		}
		if r.Revision <= after {
			return c.empty(http.StatusNoContent)
		}
	}
	var prefix string
	if c.scope != nil && r.Named {
		prefix = c.scope.Prefix
	}
	if wantsChanges || prefix != "" { // no other request shares such an answer
		var view spec.RoutingView
		if wantsChanges {
			m.history.observe(&r)
			view = m.history.changes(t, after, prefix)
			s.forgetDroppedMaps()
		} else {
			view = r.namedView(t, prefix)
		}
		view.Cluster = s.cluster()
		return c.json(http.StatusOK, view)
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), defaultTimeout)
	defer cancel()
	text, err := s.encodeMap(ctx, m, t, &r)
	if err != nil {
		return s.withTypes(t, err)
	}
	c.sendShared(text)
	return nil
}

func checkChanges(c *call, t sharding.TypeName, r *Routing) error {
	switch {
	case c.query.Get("changes") != "1":
		return &problem.Error{
			Kind: problem.BadRequest, Detail: "parameter changes is " + quote(c.query.Get("changes")) + ": want 1",
		}
	case !r.Workers:
		return &problem.Error{
			Kind: problem.BadRequest, Detail: "type " + quote(string(t)) + " is not a worker type",
			Hint: `name a type that has entity = "worker"`,
		}
	}
	return nil
}

func mapParams(c *call) (after uint64, timeout time.Duration, err error) {
	if c.query.Has("after") {
		after, err = strconv.ParseUint(c.query.Get("after"), 10, 64)
	}
	if err != nil {
		return 0, 0, &problem.Error{
			Kind:   problem.BadRequest,
			Detail: "parameter after is " + quote(c.query.Get("after")) + ": want a whole number",
			Hint:   "pass the revision of the last map",
		}
	}
	timeout, err = timeoutOf(c.query.Get("timeout"))
	if err != nil {
		return 0, 0, &problem.Error{
			Kind: problem.BadRequest, Detail: problem.Detail(err), Hint: "write a number and a unit, such as 30s",
		}
	}
	return after, timeout, nil
}

// awaitMap updates r until its revision is above after, or the timeout has passed. A wait counts as a watch, so waits
// neither compete with messages for admission nor take all connections.
func (s *Server) awaitMap(
	c *call, m *sharedMap, t sharding.TypeName, r *Routing, after uint64, timeout time.Duration,
) error {
	defer s.watches.open.Add(-1)
	if err := s.admitWatch(c); err != nil {
		return err
	}
	if r.Workers {
		done, err := s.admitWorkerWait(t, 0)
		if err != nil {
			return err
		}
		defer done()
	}
	expired := time.After(timeout)
	tokensReplaced, err := s.guard.checkStream(c, anyToken)
	for err == nil && r.Revision <= after {
		change := s.nextChange(m, t, r)
		select {
		case <-change.done:
			*r, err = change.next, change.err
		case <-tokensReplaced:
			tokensReplaced, err = s.guard.checkStream(c, anyToken)
		case <-expired:
			return nil
		case <-c.r.Context().Done():
			return nil
		}
	}
	return err
}

// nextChange returns a wait for the map to leave the revision of r.
func (s *Server) nextChange(m *sharedMap, t sharding.TypeName, r *Routing) *mapChange {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.change != nil {
		select {
		case <-m.change.done:
		default:
			if m.change.from == r.Revision {
				return m.change
			}
		}
	}
	m.change = s.watchMap(t, r)
	return m.change
}

// watchMap starts a goroutine that waits for the revision to change, for at most mapIdleTime.
func (s *Server) watchMap(t sharding.TypeName, r *Routing) *mapChange {
	change := &mapChange{from: r.Revision, done: make(chan struct{}), next: *r}
	go func() {
		defer close(change.done)
		idle := time.After(mapIdleTime)
		for looked := time.Now(); change.err == nil && change.next.Revision == change.from; looked = time.Now() {
			select {
			case <-change.next.Outdated: // by a change of any type
				time.Sleep(mapPollInterval - time.Since(looked))
				change.next, change.err = s.node.Routing(t)
			case <-s.watches.ending.Done():
				change.err = errWatchesEnd
			case <-idle:
				return
			}
		}
	}()
	return change
}

// encodeMap returns the text of r, or of a later map.
func (s *Server) encodeMap(ctx context.Context, m *sharedMap, t sharding.TypeName, r *Routing) ([]byte, error) {
	arrived, cluster := m.begun.Load(), s.cluster()
	if e := m.encoded.Load(); e != nil && e.cluster == cluster && e.of.isSnapshot(r) {
		return e.text, nil
	}
	select {
	case m.turn <- struct{}{}:
		defer func() { <-m.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	switch e := m.encoded.Load(); {
	case e == nil || r.Outdated == nil:
	case e.number > arrived, r.Revision > 0 && e.of.Revision > r.Revision: // 0: the node has lost the map
		return e.text, nil
	case e.cluster == cluster && e.of.hasViewOf(r): // only another type has changed
		same := *e
		same.of = *r
		m.encoded.Store(&same)
		return e.text, nil
	default:
		time.Sleep(encodeInterval + time.Duration(e.of.Shards)*encodeTimePerShard - time.Since(e.at))
	}

	e := &encodedMap{number: m.begun.Add(1), cluster: s.cluster()}
	var err error
	e.of, err = s.node.Routing(t)
	if err != nil {
		return nil, err
	}
	s.turn.Lock() // as in mapText
	view := e.of.view(t)
	view.Cluster = e.cluster
	text, err := marshal(view)
	s.turn.Unlock()
	if err != nil {
		return nil, err
	}
	e.text, e.at = append(text, '\n'), time.Now()
	m.encoded.Store(e)
	s.forgetDroppedMaps()
	return e.text, nil
}

// forgetDroppedMaps frees the encodings of types that no longer exist.
func (s *Server) forgetDroppedMaps() {
	s.sharedMaps.Range(func(t, _ any) bool {
		if !slices.Contains(s.Types(), t.(sharding.TypeName)) {
			s.sharedMaps.Delete(t)
		}
		return true
	})
}

// isSnapshot reports whether both are the same snapshot.
func (r *Routing) isSnapshot(o *Routing) bool {
	return r.Outdated != nil && r.Outdated == o.Outdated && r.Revision == o.Revision && r.Durable == o.Durable
}

// hasViewOf reports whether both have the same view. The revision stands for the records and the workers.
func (r *Routing) hasViewOf(o *Routing) bool {
	return r.Revision == o.Revision && r.Shards == o.Shards && r.KeySeparator == o.KeySeparator &&
		reflect.DeepEqual(r.Durable, o.Durable) && maps.Equal(r.HTTP, o.HTTP)
}

// sendShared replies with JSON that other requests share, so it needs no budget. A client that does not read must not
// keep an old text in memory for long.
func (c *call) sendShared(text []byte) {
	control := http.NewResponseController(c.w)
	c.writeHead(http.StatusOK, "application/json", len(text))
	for chunk := range slices.Chunk(text, stallBytes) {
		c.conn.awaitClient(stallTimeout)
		_ = control.SetWriteDeadline(time.Now().Add(watchWriteTimeout)) // a writer of tests has none
		if _, err := c.w.Write(chunk); err != nil {
			return // the client is gone, and net/http closes the connection
		}
	}
}
