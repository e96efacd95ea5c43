package httpapi

import (
	"context"
	"net/http"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

const routerPattern = "/routers/{name}"

// Routers sends through the routers of node.toml.
type Routers interface {
	// AskRouter sends a message to a routee, and gives its answer; of a router that broadcasts, an
	// AnswersView. Payload and reply begin with their sharding.Format; without a deadline it waits for 30 s. Problems:
	// problem.UnknownRouter, problem.NoRoutees, problem.NoRoutee, problem.Busy, problem.RouteeError.
	AskRouter(ctx context.Context, name string, payload []byte) (reply []byte, err error)
	// TellRouter sends a message, at most once. An error says that it surely was not sent.
	TellRouter(name string, payload []byte) error
}

// FailedAnswer makes the view of an error.
func FailedAnswer(node sharding.NodeID, err error) spec.FailedAnswerView {
	p := problemOf(err)
	return spec.FailedAnswerView{Node: node, Type: p.Kind.Type(), Detail: detailOf(p)}
}

// HintTwice is the next step where nobody knows whether a routee has handled a
// message: it does not know a retry from another message, as an entity does.
const HintTwice = "retry only if the message is idempotent"

// router asks or tells a routee.
func (s *Server) router(c *call) error {
	name := c.params[0]
	if len(c.r.Header.Values("Idempotency-Key")) > 0 {
		return &problem.Error{
			Kind:   problem.BadRequest,
			Detail: "a router does not accept Idempotency-Key: routees do not detect retries",
			Hint:   "put your own key in the message, and deduplicate in the routee",
		}
	}
	payload, err := s.message(c)
	if err != nil {
		return err
	}
	if c.query.Get("mode") == "tell" {
		return c.done(http.StatusAccepted, s.node.TellRouter(name, payload))
	}
	defer s.conns.await(name)()
	return c.ask("router ", name, HintTwice, func(ctx context.Context) ([]byte, error) {
		return s.node.AskRouter(ctx, name, payload)
	})
}
