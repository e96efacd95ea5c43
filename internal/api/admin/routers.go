package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/entity/routing"
	"github.com/droverhq/drover/router"
	"github.com/droverhq/drover/sharding"
)

// routerAPI sends HTTP clients' messages through the routers of node.toml.
type routerAPI struct{ routing *routing.Service }

func (a *routerAPI) register(s *httpapi.Server) {
	httpapi.Handle(s, spec.Routers, httpapi.Local(a.Routers))
}

// Routers lists the routers in the order of node.toml.
func (a *routerAPI) Routers() spec.RoutersView {
	v := spec.RoutersView{Routers: []spec.RouterView{}}
	for _, r := range a.routing.Hub.Routers() {
		one := spec.RouterView{
			Name:     r.Name(),
			Path:     r.Path(),
			Strategy: r.Strategy().String(),
			Role:     r.Role(),
			Routees:  []spec.RouteeView{},
		}
		for _, s := range r.Stats() {
			routee := spec.RouteeView{Node: s.Node, Taken: s.Taken, Sent: s.Sent}
			if s.Depth >= 0 {
				age := s.Age.Milliseconds()
				routee.Depth, routee.Age = &s.Depth, &age
			}
			one.Routees = append(one.Routees, routee)
		}
		v.Routers = append(v.Routers, one)
	}
	return v
}

// TellRouter implements httpapi.Routers.
func (a *routerAPI) TellRouter(name string, payload []byte) error {
	r, err := a.routerFor(name, payload)
	if err == nil {
		err = routerProblem(r.Tell(payload))
	}
	return err
}

// AskRouter implements httpapi.Routers.
func (a *routerAPI) AskRouter(ctx context.Context, name string, payload []byte) ([]byte, error) {
	r, err := a.routerFor(name, payload)
	if err != nil {
		return nil, err
	}
	if r.Strategy() != router.Broadcast {
		reply, err := r.Ask(ctx, payload)
		return reply, routerProblem(err)
	}
	all, err := r.AskAll(ctx, payload)
	if err != nil {
		return nil, routerProblem(err)
	}
	v := spec.AnswersView{Answers: []spec.AnswerView{}, Failed: []spec.FailedAnswerView{}}
	for _, one := range all {
		if one.Err == nil && !isJSON(one.Reply) { // the answers of the others count
			one.Err = &router.RouteeError{
				Node: one.Node, Text: "the reply is not in JSON, the format of the request",
			}
		}
		if one.Err != nil {
			v.Failed = append(v.Failed, httpapi.FailedAnswer(one.Node, routerProblem(one.Err)))
			continue
		}
		v.Answers = append(v.Answers, spec.AnswerView{Node: one.Node, Answer: json.RawMessage(one.Reply[1:])})
	}
	b, err := json.Marshal(v)
	return append([]byte{byte(sharding.FormatJSON)}, b...), err
}

// routerFor finds a router by name and checks that it can route the message.
func (a *routerAPI) routerFor(name string, payload []byte) (routing.Router, error) {
	i := slices.IndexFunc(a.routing.Named, func(r routing.Router) bool { return r.Config.Name == name })
	if i < 0 {
		p := &problem.Error{Kind: problem.UnknownRouter, Detail: fmt.Sprintf("this node has no router %q in "+
			"its node.toml",
			name)}
		for _, r := range a.routing.Named {
			p.Known = append(p.Known, r.Config.Name)
		}
		return routing.Router{}, p
	}
	r := a.routing.Named[i]
	if r.Strategy() == router.ConsistentHashing && routing.Field(payload, r.Config.Key) == "" {
		return routing.Router{}, &problem.Error{
			Kind: problem.BadMessage,
			Detail: fmt.Sprintf("the message lacks the field %q, which router %s uses as its key",
				r.Config.Key, name),
			Hint: fmt.Sprintf(`send an object that has it: {%q:"…"}`, r.Config.Key),
		}
	}
	return r, nil
}

func isJSON(reply []byte) bool {
	return len(reply) > 1 && sharding.Format(reply[0]) == sharding.FormatJSON && json.Valid(reply[1:])
}

// routerProblem converts a router's error into an HTTP problem.
func routerProblem(err error) error {
	if said, ok := errors.AsType[*router.RouteeError](err); ok {
		return &problem.Error{Kind: problem.RouteeError, Detail: said.Text}
	}
	if errors.Is(err, sharding.ErrBadMessage) {
		// a retry needs no other key, as with an entity
		return &problem.Error{Kind: problem.BadMessage, Detail: err.Error(), Hint: "correct the message"}
	}
	for _, k := range []struct {
		err  error
		kind problem.Kind
	}{{router.ErrNoRoutee, problem.NoRoutee}, {router.ErrNoRoutees, problem.NoRoutees},
		{router.ErrBusy, problem.Busy}} {
		if errors.Is(err, k.err) {
			return &problem.Error{Kind: k.kind, Detail: err.Error()}
		}
	}
	switch {
	case errors.Is(err, router.ErrStopped):
		return &problem.Error{
			Kind:   problem.UnknownOutcome,
			Detail: "the node is stopping: " + err.Error(),
			Hint:   httpapi.HintTwice,
		}
	case errors.Is(err, router.ErrGone):
		return &problem.Error{Kind: problem.UnknownOutcome, Detail: err.Error(), Hint: httpapi.HintTwice}
	}
	return err
}
