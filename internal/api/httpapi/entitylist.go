package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"strconv"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/entity/listing"
	"github.com/droverhq/drover/sharding"
)

// EntityLister lists the entities that have a state.
type EntityLister interface {
	ListEntities(context.Context, listing.Query) (listing.Page, error)
}

func (s *Server) listEntities(c *call) error {
	q, err := listQuery(c)
	if err != nil {
		return err
	}
	page, err := s.node.ListEntities(c.r.Context(), q)
	if err != nil {
		return s.withTypes(q.Type, err)
	}
	view := spec.EntityListView{Skipped: page.Skipped}
	view.IDs, view.EscapedIDs = spec.EncodeIDs(page.IDs)
	if page.Next != nil {
		view.Next = page.Next.String()
	}
	return c.json(http.StatusOK, view)
}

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
