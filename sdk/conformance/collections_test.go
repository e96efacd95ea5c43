package conformance_test

import (
	"encoding/json"
	"flag"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/service/scenario"
)

var (
	seed    = flag.Uint64("seed", 1, "selects the random operations on collections")
	batches = flag.Int("batches", 200, "the number of batches of random operations")
)

// testCollections runs batches of random operations through the node's loop, and compares them with the model.
func testCollections(t *testing.T, code contract.Code) {
	r, want := rand.New(rand.NewPCG(*seed, 0)), newModel()
	e := &storedEntity{t: t, code: code}
	hints := []*collection.Hints{nil, {}}
	for batch := range *batches {
		var turns []contract.Turn
		var outcomes []any
		for range 1 + r.IntN(8) {
			command, operations := pick(r, "entries", "entries", "peek"), make([]operation, 1+r.IntN(6))
			for i := range operations {
				operations[i] = randomOperation(r, command == "peek")
			}
			turns = append(turns, contract.Turn{Command: command, Message: marshal(t, operations)})
			outcomes = append(outcomes, want.turn(operations))
		}
		var got []any
		for len(got) < len(turns) {
			got = append(got, e.run(hints[batch%2], turns[len(got):])...)
		}
		for i := range turns {
			a, b := marshal(t, outcomes[i]), marshal(t, got[i])
			require.True(t, scenario.EqualJSON(a, b), "-seed %d, batch %d, turn %d: %s\nwant: %s\n got: %s",
				*seed, batch, i, turns[i].Message, a, b)
		}
	}
}

// storedEntity keeps what a node would.
type storedEntity struct {
	t       *testing.T
	code    contract.Code
	version int
	state   json.RawMessage
	entries collection.Memory
}

// run commits the first turns, and returns their outcomes in the form of model.turn.
func (e *storedEntity) run(hints *collection.Hints, turns []contract.Turn) (outcomes []any) {
	request := contract.Entity{ID: "a", Epoch: 1, Version: e.version, State: e.state, Turns: turns}
	result, err := collection.Call(e.entries.Store(), hints, request, e.call)
	require.NoError(e.t, err)
	if result.State != nil {
		e.version, e.state = result.Version, result.State
	}
	deleted := result.Turns[len(result.Turns)-1].Delete
	for _, o := range result.Turns {
		require.True(e.t, o.Writes == nil || e.state != nil || deleted, "entries without a state")
		require.NoError(e.t, e.entries.Apply(o.Writes))
		switch {
		case o.Failed != nil:
			outcomes = append(outcomes, "failed")
		case o.Refused != nil:
			outcomes = append(outcomes, o.Refused.Code)
		default:
			outcomes = append(outcomes, o.Reply)
		}
	}
	if deleted {
		*e = storedEntity{t: e.t, code: e.code}
	}
	return outcomes
}

func (e *storedEntity) call(request *contract.Entity) (*contract.Result, error) {
	entities := []*contract.Entity{request}
	answer, err := e.code.Call(e.t.Context(), contract.AppendTurns(nil, "conformance", entities))
	if err != nil {
		return nil, err
	}
	results, invalid, err := contract.DecodeResults(answer, entities)
	require.NoError(e.t, err)
	require.Empty(e.t, invalid, "%s", answer)
	return results[0], nil
}

func marshal(t *testing.T, v any) []byte {
	text, err := json.Marshal(v)
	require.NoError(t, err)
	return text
}
