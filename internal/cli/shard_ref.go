package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
)

// shardRef is a shard as an operator knows it: by its name if it has one, and otherwise by its number.
type shardRef struct {
	typ    sharding.TypeName
	number sharding.ShardID
	name   string
}

func refOf(v spec.ExplainView) shardRef { return shardRef{v.Type, v.Shard, v.Name} }

// parseShard reads TYPE and SHARD. A name may look like a number, so the type decides.
func parseShard(ctx context.Context, c *client.Client, typ, arg string) (s shardRef, err error) {
	s.typ = sharding.TypeName(typ)
	v, err := client.Get(ctx, c, spec.Overview)
	if err != nil {
		return s, err
	}
	if slices.ContainsFunc(v.Types, func(t spec.TypeView) bool { return t.Name == s.typ && t.Named }) {
		s.name = arg
		return s, checkNameArgs(arg)
	}
	s.number, err = shardNumber(arg)
	if _, unknown := knownTypes(v).One(s.typ); err != nil && unknown != nil {
		return s, hintOfProblem(unknown)
	}
	return s, err
}

func knownTypes(v spec.OverviewView) (names spec.Types) {
	for _, t := range v.Types {
		names = append(names, t.Name)
	}
	return names
}

func (s shardRef) String() string {
	if s.name != "" {
		return fmt.Sprintf("%s %q", s.typ, s.name)
	}
	return fmt.Sprintf("%s %d", s.typ, s.number)
}

func (s shardRef) explain(ctx context.Context, c *client.Client) (spec.ExplainView, error) {
	if s.name != "" {
		return client.Call(ctx, c, spec.ExplainName, spec.NameRequest{Type: s.typ, Name: s.name})
	}
	return client.Call(ctx, c, spec.Explain, spec.ShardRequest{Type: s.typ, Shard: s.number})
}

// move returns an explanation if the shard is already there.
func (s shardRef) move(ctx context.Context, c *client.Client, to sharding.NodeID) (*spec.ExplainView, error) {
	if s.name != "" {
		return client.Call(ctx, c, spec.MoveName, spec.PlaceNameRequest{Type: s.typ, Name: s.name, Node: to})
	}
	return client.Call(ctx, c, spec.MoveShard, spec.PlaceRequest{Type: s.typ, Shard: s.number, Node: to})
}

// pin unpins the shard if the node is empty.
func (s shardRef) pin(ctx context.Context, c *client.Client, to sharding.NodeID) error {
	if s.name != "" {
		return client.Do(ctx, c, spec.PinName, spec.PlaceNameRequest{Type: s.typ, Name: s.name, Node: to})
	}
	return client.Do(ctx, c, spec.PinShard, spec.PlaceRequest{Type: s.typ, Shard: s.number, Node: to})
}
