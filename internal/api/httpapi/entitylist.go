package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/api/entityadmin"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/data/listing"
	"github.com/droverhq/drover/sharding"
)

// EntityLister lists the entities that have a state.
type EntityLister interface {
	ListEntities(context.Context, listing.Query) (listing.Page, error)
}

// EntityListView is a page of GET /entities/{type}.
type EntityListView struct {
	IDs []string `json:"ids"`
	// EscapedIDs are the page's ids that JSON cannot hold, because they are not UTF-8. They are percent-encoded.
	EscapedIDs []string           `json:"escapedIds,omitempty"`
	Next       string             `json:"next,omitempty"` // the value of after for the next page; absent on the last
	Skipped    []sharding.ShardID `json:"skipped,omitempty"`
}

var entityListRoutes = []route{{
	method:  http.MethodGet,
	pattern: "/entities/{type}",
	access:  client,
	summary: "List the durable entities that have a state, by shard and id. A page may be short without being the last",
	query: []param{
		{name: "prefix", doc: "only ids that begin with it"},
		{name: "after", doc: "the value of next from the previous page"},
		{name: "limit", doc: "the most ids of the page: 1 to 1000, default 1000"},
		{name: "partial", doc: "1 names unavailable shards in skipped, instead of failing", oneOf: []string{"0", "1"}},
	},
	status:   200,
	reply:    EntityListView{},
	problems: []problem.Kind{problem.UnknownType, problem.NotDurable, problem.Conflict, problem.Unavailable},
	handle:   (*Server).listEntities,
}}

func (s *Server) listEntities(c *call) error {
	q, err := listQuery(c)
	if err != nil {
		return err
	}
	page, err := s.node.ListEntities(c.r.Context(), q)
	if err != nil {
		return s.withTypes(q.Type, err)
	}
	view := EntityListView{IDs: make([]string, 0, len(page.IDs)), Skipped: page.Skipped}
	for _, id := range page.IDs {
		if utf8.ValidString(id) {
			view.IDs = append(view.IDs, id)
		} else {
			view.EscapedIDs = append(view.EscapedIDs, NameOf(id).EscapedID)
		}
	}
	if page.Next != nil {
		view.Next = page.Next.String()
	}
	return c.json(http.StatusOK, view)
}

// NameOf returns an id together with its escaped form.
func NameOf(id string) EntityName { return entityName(entityadmin.Key{ID: id}) }

func listQuery(c *call) (q listing.Query, err error) {
	q = listing.Query{
		Type: sharding.TypeName(c.params[0]), Prefix: c.query.Get("prefix"), Limit: listing.MaxLimit,
		Partial: c.query.Get("partial") == "1",
	}
	if text := c.query.Get("limit"); text != "" {
		if q.Limit, err = strconv.Atoi(text); err != nil || q.Limit < 1 || q.Limit > listing.MaxLimit {
			return q, &problem.Error{
				Kind:   problem.BadRequest,
				Detail: fmt.Sprintf("parameter limit is %s: want 1 to %d", quote(text), listing.MaxLimit),
				Hint:   "for more ids, pass the value of next as after",
			}
		}
	}
	if q.After, err = listing.ParseCursor(c.query.Get("after")); err != nil {
		return q, &problem.Error{
			Kind:   problem.BadRequest,
			Detail: fmt.Sprintf("parameter after is %s: %v", quote(c.query.Get("after")), err),
			Hint:   "pass the value of next from the previous page, not an id",
		}
	}
	if len(q.Prefix) > sharding.MaxEntityID {
		return q, &problem.Error{
			Kind:   problem.BadRequest,
			Detail: fmt.Sprintf("parameter prefix is longer than the %d bytes of an id", sharding.MaxEntityID),
			Hint:   "use a shorter prefix",
		}
	}
	return q, nil
}
