package machine_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/internal/machine"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
)

var putAndImport = []keeper.DataOp{keeper.Put, keeper.Import}

// Null replaces no state, unless the line is the unedited export of a state that is null.
func TestNullIsNoState(t *testing.T) {
	null := []byte("null")
	r := newServiceRig(t)
	r.set("good", "null")
	exported := r.etag()
	r.set("good", "1")
	for _, op := range putAndImport {
		r.requireOutcome(keeper.Rejected, keeper.DataRequest{Op: op, State: null, Version: 1, ETag: r.etag()})
		r.requireOutcome(keeper.Rejected, keeper.DataRequest{Op: op, State: null, Force: true})
		list := &dataRig{t: t, kind: durable.New("t", durable.Options[[]int]{},
			durable.Read(durable.Command[[]int, int, int]{Name: "get"},
				func(*[]int, *durable.Turn, int) (int, error) { return 0, nil }))}
		list.requireOutcome(keeper.Rejected, keeper.DataRequest{Op: op, State: null})
	}
	newServiceRig(t).requireOutcome(keeper.Created,
		keeper.DataRequest{Op: keeper.Import, State: null, Version: 1, ETag: exported})
	fresh := newServiceRig(t)
	fresh.requireOutcome(keeper.Created, keeper.DataRequest{Op: keeper.Put, State: null})
	fresh.requireOutcome(keeper.Unchanged, keeper.DataRequest{Op: keeper.Put, State: null})
}

// A state without a version is stored only if it can have no other version than that of the code.
func TestStateWithoutAVersion(t *testing.T) {
	toCents := durable.From[tallyState](1, func(s tallyState) tallyState { return tallyState{100 * s.N} })
	for _, op := range putAndImport {
		for _, service := range []bool{false, true} {
			t.Run(fmt.Sprint(op, service), func(t *testing.T) {
				r, write := &dataRig{t: t, kind: tallyKind(1)}, wire.JSONCommand("add", []byte("5"))
				upgrade := func(r *dataRig) { r.kind = tallyKind(2, toCents) }
				fresh := &dataRig{t: t}
				if service {
					r, fresh, write = newServiceRig(t), newServiceRig(t), commandOf(`{"N":5}`)
					upgrade = func(r *dataRig) { r.service.version = 2 }
				}
				require.NoError(t, r.handle(write).Err)
				upgrade(r)
				upgrade(fresh)
				six := keeper.DataRequest{Op: op, State: []byte(`{"N":6}`), Force: op == keeper.Import}
				fresh.requireOutcome(keeper.Rejected, six)
				r.requireOutcome(keeper.Rejected, six)
				six.ETag = r.etag()
				r.requireOutcome(keeper.Rejected, six)

				six.Version, six.CopyOfVersion = 2, 1
				r.requireOutcome(keeper.Rejected, six)
				six.Version, six.CopyOfVersion = 1, 0
				r.requireOutcome(keeper.Replaced, six)
				r.requireOutcome(keeper.Unchanged, six)
				if service {
					assert.Equal(t, 1, r.data(keeper.DataRequest{Op: keeper.History}).States[0].Version)
				} else {
					assert.Equal(t, `{"N":600}`, r.history()[0])
				}

				require.NoError(t, r.handle(write).Err)
				six.Version, six.ETag = 0, r.etag()
				r.requireOutcome(keeper.Replaced, six)
				r.requireOutcome(keeper.Unchanged, six) // as after a lost reply
			})
		}
	}
}

// An import that may replace a state also does so if only the spelling differs.
func TestImportStoresItsText(t *testing.T) {
	r := newServiceRig(t)
	r.set("good", `{"a":1.0,"b":"\u003c"}`)
	line := keeper.DataRequest{Op: keeper.Import, State: []byte(`{"a": 1.0, "b": "\u003c"}`), ETag: r.etag()}
	r.requireOutcome(keeper.Unchanged, line)
	line.State = []byte(`{"b":"<","a":1}`)
	r.requireOutcome(keeper.Replaced, line)
	assert.Equal(t, string(line.State), r.history()[0])
	r.requireOutcome(keeper.Rejected, keeper.DataRequest{Op: keeper.Put, State: []byte("\"\xff\"")})
}

// An upgrade may take a state above the size limit. It can then shrink, but not grow.
func TestStateAboveTheLimit(t *testing.T) {
	text := func(extra int) string { return `"` + strings.Repeat("x", contract.MaxState+extra) + `"` }
	r := newServiceRig(t)
	r.set("1", text(-100))
	require.Equal(t, "too-large", codeOf(r.handle(commandOf(text(50))).Err))
	r.service.version = 2
	r.set("2", text(50), text(40))
	require.Equal(t, "too-large", codeOf(r.handle(commandOf(text(41))).Err))
	r.requireOutcome(keeper.Replaced, keeper.DataRequest{Op: keeper.Put, State: []byte(text(30)), Version: 2})
	r.requireOutcome(keeper.Reverted, keeper.DataRequest{Op: keeper.Revert, Release: keeper.ByPut})

	resize := durable.On(durable.Command[[]byte, int, int]{Name: "resize"},
		func(s *[]byte, _ *durable.Turn, by int) (int, error) {
			*s = make([]byte, len(*s)+by)
			return 0, nil
		})
	r = &dataRig{t: t, kind: durable.New("t", durable.Options[[]byte]{}, resize), off: true}
	require.NoError(t, r.handle(wire.JSONCommand("resize", []byte("1"))).Err)
	r.kind = durable.New("t", durable.Options[[]byte]{Version: 2}, resize,
		durable.From[[]byte](1, func([]byte) []byte { return make([]byte, machine.MaxState+100) }))
	require.Equal(t, "too-large", codeOf(r.handle(wire.JSONCommand("resize", []byte("1"))).Err))
	require.NoError(t, r.handle(wire.JSONCommand("resize", []byte("-1"))).Err)
}

// A state that the service cannot read is rejected. One that it cannot check is stored as it is, with a warning.
func TestTheServiceChecksAState(t *testing.T) {
	check := func(state string) (contract.Outcome, error) {
		switch state {
		case `"unreadable"`:
			return contract.Outcome{Failed: new("want a number")}, nil
		case `"renamed"`:
			return contract.Outcome{Reply: []byte(`{"unknown":["old"],"missing":[],"unreadable":"unknown field"}`)}, nil
		case `"down"`:
			return contract.Outcome{}, errors.New("connection refused")
		case `"older replica"`:
			return contract.Outcome{Bad: new("unknown answer")}, nil
		case `"misspelt"`:
			return contract.Outcome{Reply: []byte(`{"unknown":["cnets"],"missing":["cents"]}`)}, nil
		}
		return contract.Outcome{Reply: []byte(`{"unknown":[],"missing":["cents"]}`)}, nil
	}
	for _, op := range []keeper.DataOp{keeper.Put, keeper.Import, keeper.ImportParts} {
		r := newServiceRig(t)
		put := func(want keeper.Outcome, state string, dryRun bool) string {
			request := keeper.DataRequest{Op: op, State: []byte(state), Force: true, DryRun: dryRun}
			return r.requireOutcome(want, request).Warning
		}
		assert.NotEmpty(t, put(keeper.Created, "0", false))
		r.service.check = check
		put(keeper.Rejected, `"unreadable"`, true)
		put(keeper.Rejected, `"unreadable"`, false)
		put(keeper.Rejected, `"renamed"`, false)
		assert.NotEmpty(t, put(keeper.Replaced, `"down"`, false))
		assert.NotEmpty(t, put(keeper.Replaced, `"older replica"`, false))
		assert.Contains(t, put(keeper.Replaced, `"misspelt"`, false), "cnets")
		assert.Empty(t, put(keeper.Replaced, "1.0", false))
		assert.Equal(t, "1.0", r.history()[0])
	}
}
