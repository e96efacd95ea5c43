package backup

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// restoredModules is a cluster without active strategies. It records the module that each type gets.
type restoredModules struct {
	Strategies
	of  map[sharding.TypeName]string
	err error
}

func (restoredModules) Active(context.Context, sharding.TypeName) (none protocol.StrategySpec, _ error) {
	return none, nil
}

func (r restoredModules) Restore(
	_ context.Context, t sharding.TypeName, _ protocol.StrategySpec, module []byte, _ []trust.Signature,
) error {
	r.of[t] = string(module)
	return r.err
}

// If the export has failed for one type, a later one may have the module.
func TestAStrategyTakesItsModuleFromAnyType(t *testing.T) {
	spec := protocol.StrategySpec{Source: "policy.wasm", Digest: [32]byte{1}}
	h := &Head{Strategies: []Strategy{
		{Type: "a", Spec: spec}, {Type: "b", Spec: spec, Module: []byte("code")}, {Type: "c", Spec: spec},
		{Type: "d", Spec: protocol.StrategySpec{Source: "builtin:hash", Digest: [32]byte{2}}},
	}}
	restored := restoredModules{of: map[sharding.TypeName]string{}}
	require.NoError(t, (&Service{Strategies: restored}).applyStrategies(t.Context(), h, nil, Survey{}))
	assert.Equal(t, map[sharding.TypeName]string{"a": "code", "b": "code", "c": "code", "d": ""}, restored.of)
}

func TestARefusedStrategyKeepsItsHint(t *testing.T) {
	h := &Head{Strategies: []Strategy{{Type: "a", Spec: protocol.StrategySpec{Digest: [32]byte{1}}}}}
	refusing := restoredModules{of: map[sharding.TypeName]string{}, err: &problem.Error{Hint: "standby = 0"}}
	var p *problem.Error
	require.ErrorAs(t, (&Service{Strategies: refusing}).applyStrategies(t.Context(), h, nil, Survey{}), &p)
	assert.Contains(t, p.Hint, "standby = 0")
}
