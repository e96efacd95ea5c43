package httpapi

import (
	"context"
	"net/http"
	"strconv"

	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Watcher serves those who follow the cluster as it changes.
type Watcher interface {
	events.Source
	// Overview names the cluster, this node and the types. It leaves Admin to the handler.
	Overview() OverviewView
	// Load gives what the nodes have last reported to the leader.
	Load(ctx context.Context, q LoadQuery) (LoadView, error)
	// Hottest gives the entities with the most traffic on a node, or on all if node is empty.
	Hottest(ctx context.Context, node sharding.NodeID) (HottestView, error)
	// Map gives this node's map of a type, which has no shards until the node has registered.
	Map(t sharding.TypeName) ShardMap
}

// OverviewView is GET /cluster.
type OverviewView struct {
	Cluster string          `json:"cluster"`
	Node    sharding.NodeID `json:"node"`  // that answers
	Admin   bool            `json:"admin"` // whoever asks may change the cluster
	Types   []TypeView      `json:"types"`
}

// TypeView is a sharded type.
type TypeView struct {
	Name        sharding.TypeName `json:"name"`
	Persistence string            `json:"persistence"` // empty: this node's file does not have the type
}

const (
	defaultDecisions = 100
	mostDecisions    = 10_000
)

var watchRoutes = []route{
	{
		method:  http.MethodGet,
		pattern: "/cluster",
		access:  read,
		summary: "Show the names of the cluster, this node and the types, and whether the token has admin access",
		status:  200,
		reply:   OverviewView{},
		handle:  (*Server).overview,
	},
	{
		method:   http.MethodGet,
		pattern:  "/cluster/events",
		access:   read,
		summary:  "Stream past and live events as server-sent events; the data of each is an Event",
		query:    []param{{name: "follow", doc: "false stops after past events", oneOf: []string{"true", "false"}}},
		headers:  []param{{name: LastEventHeader, doc: "resume after this event; works on any node"}},
		status:   200,
		reply:    textOf(EventStream),
		problems: []problem.Kind{problem.Unavailable, problem.Busy},
		ownTime:  true,
		handle:   (*Server).events,
	},
	{
		method:   http.MethodGet,
		pattern:  "/cluster/decisions",
		access:   read,
		summary:  "List the latest allocation and rebalance decisions, newest first",
		query:    []param{{name: "type", doc: "default: all types"}, {name: "limit", doc: "1 to 10000; default 100"}},
		status:   200,
		reply:    events.Decisions{},
		problems: []problem.Kind{problem.UnknownType, problem.Unavailable},
		handle:   (*Server).decisions,
	},
	{
		method:  http.MethodGet,
		pattern: "/cluster/load",
		access:  read,
		summary: "Show each node's load against its fair share, and the busiest and largest shards",
		query: []param{
			{name: "levels", doc: "also grade each shard of one type",
				oneOf: []string{string(ByRate), string(ByBytes)}},
			typeParam,
		},
		status:   200,
		reply:    LoadView{},
		problems: []problem.Kind{problem.UnknownType, problem.Unavailable},
		handle:   (*Server).load,
	},
	{
		method:   http.MethodGet,
		pattern:  "/cluster/load/entities",
		access:   admin,
		summary:  "List the entities with the most traffic",
		query:    []param{{name: "node", doc: "default: all nodes"}},
		status:   200,
		reply:    HottestView{},
		problems: []problem.Kind{problem.UnknownNode, problem.Unavailable},
		handle:   (*Server).hottest,
	},
	{
		method:   http.MethodGet,
		pattern:  "/cluster/map",
		access:   read,
		summary:  "Show this node's compact map of a type's shards to their owners",
		query:    []param{typeParam},
		status:   200,
		reply:    MapView{},
		problems: []problem.Kind{problem.UnknownType},
		handle:   (*Server).shardMap,
	},
}

func (s *Server) overview(c *call) error {
	v := s.node.Overview()
	v.Admin, v.Types = s.guard.check(c.r, admin) == nil, orEmpty(v.Types)
	return c.json(http.StatusOK, v)
}

func (s *Server) decisions(c *call) (err error) {
	t := sharding.TypeName(c.query.Get("type"))
	if t != "" {
		if _, err := s.oneType(t); err != nil {
			return err
		}
	}
	limit := defaultDecisions
	if text := c.query.Get("limit"); c.query.Has("limit") {
		if limit, err = strconv.Atoi(text); err != nil || limit < 1 || limit > mostDecisions {
			return &problem.Error{
				Kind:   problem.BadRequest,
				Detail: "parameter limit is " + quote(text) + ": want 1 to " + strconv.Itoa(mostDecisions),
			}
		}
	}
	found, err := events.Decided(c.r.Context(), s.node, t, limit)
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, found)
}
