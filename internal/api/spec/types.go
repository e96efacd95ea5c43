package spec

import (
	"slices"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Types are the entity types that a node knows, sorted.
type Types []sharding.TypeName

// TypeRequest names a type that the cluster knows.
type TypeRequest struct {
	Type sharding.TypeName `path:"type,known"`
}

// TypeQuery names a type, which is optional if the cluster has only one.
type TypeQuery struct {
	Type sharding.TypeName `query:"type,known"`
}

var typeParam = Param{Name: "type", Doc: "entity type; optional if the cluster has only one"}

// One checks the name of a type. The empty name means the only type there is.
func (known Types) One(t sharding.TypeName) (sharding.TypeName, error) {
	switch {
	case t == "" && len(known) == 1:
		return known[0], nil
	case t == "" && len(known) > 1:
		return "", &problem.Error{
			Kind:   problem.BadRequest,
			Detail: "there is more than one type",
			Hint:   "name one: ?type=" + string(known[0]),
			Known:  known.names(),
		}
	case slices.Contains(known, t):
		return t, nil
	}
	return "", known.NoHost(t)
}

// NoHost returns the problem for sharding.ErrNoType.
func (known Types) NoHost(t sharding.TypeName) error {
	name := problem.Quote(string(t))
	if slices.Contains(known, t) {
		return &problem.Error{
			Kind:   problem.UnknownType,
			Detail: "no node that is in the cluster now hosts type " + name + ": those that did are gone",
			Hint: "start a node whose node.toml has the type, and its role: drover cluster members and GET " +
				"/cluster/members list the nodes",
		}
	}
	hint := "use an existing type, or add a [[type]] to node.toml"
	if len(known) == 0 {
		hint = "add a [[type]] to node.toml and start the node again"
	}
	return &problem.Error{
		Kind: problem.UnknownType, Detail: "no node hosts a type " + name, Hint: hint, Known: known.names(),
	}
}

func (known Types) names() []string {
	names := make([]string, len(known))
	for i, t := range known {
		names[i] = string(t)
	}
	return names
}
