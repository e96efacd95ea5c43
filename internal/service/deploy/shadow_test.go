package deploy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/service/batcher"
)

func entity(commands ...string) *contract.Entity {
	e := &contract.Entity{ID: "e", Version: 1, State: json.RawMessage(`{"n":1}`)}
	for _, c := range commands {
		e.Turns = append(e.Turns, contract.Turn{Command: c, Message: json.RawMessage("7")})
	}
	return e
}

func result(t *testing.T, text string) (r *contract.Result) {
	require.NoError(t, json.Unmarshal([]byte(text), &r))
	return r
}

func TestCompare(t *testing.T) {
	reply := func(value string) string { return `{"turns":[{"reply":` + value + `}]}` }
	state := func(version int, value, turns string) string {
		return fmt.Sprintf(`{"version":%d,"state":%s,"turns":[%s]}`, version, value, turns)
	}
	const ok = `{"reply":null}`
	for _, tc := range []struct{ active, shadow, want string }{
		{reply(`{"a":1,"b":"ü"}`), reply(`{ "b":"\u00fc", "a":1.0 }`), "="},
		{reply(`[100,-0,0.05]`), reply(`[1E+2,0,5e-2]`), "="},
		{reply(`9007199254740993`), reply(`9007199254740992`), "reply 9007199254740993 9007199254740992"},
		{reply(`1e999999999`), reply(`-1e999999999`), "reply 1e999999999 -1e999999999"},
		{reply(`{"a":[1]}`), reply(`{"a":[1,"<"]}`), `reply.a[1]  "<"`},
		{reply(`{}`), reply(`{"a":null}`), "reply.a  null"},
		{reply(`1`), reply(`[1]`), "reply 1 [1]"},
		{reply(`null`), reply(`{}`), "reply null {}"},
		{reply(`1`), `{"turns":[{"reply":1,"delete":true}]}`, "delete  true"},
		{reply(`1,"append":[{"a":1}]`), reply(`1,"append":[{ "a":1.0 }]`), "="},
		{reply(`1,"append":[1,{"a":1}]`), reply(`1,"append":[1,{"a":2}]`), "append[1].a 1 2"},
		{reply(`1,"append":[null]`), reply(`1`), "append [null] "},
		{reply(`1,"trim":3`), reply(`1,"trim":4`), "trim 3 4"},
		{reply(`1`), `{"turns":[{"failed":"x"}]}`, `outcome {"reply":1} {"failed":"x"}`},
		{`{"turns":[{"failed":"x"}]}`, `{"turns":[{"failed":"y"}]}`, "="},
		{reply(`null`), state(1, `{"n":1.0}`, ok), "="},
		{reply(`null`), state(1, `{"n":2}`, ok), "state.n 1 2"},
		{`{"turns":[{"reply":1,"delete":true}]}`, state(1, `{}`, `{"reply":1,"delete":true}`), "="},
		{state(1, `{"n":2}`, ok), state(2, `{"count":2}`, ok), "="},
		{state(1, `{"n":2}`, ok+","+ok), state(1, `{"n":3}`, ok+","+ok), "state.n 2 3|="}, // get is a read
		{state(1, `{"n":2}`, ok+","+ok), state(1, `{"n":3}`, ok), "="},
	} {
		var got []string
		for _, m := range compare(entity("add", "get"), result(t, tc.active), result(t, tc.shadow), []string{"get"}) {
			if m == nil {
				got = append(got, "=")
			} else {
				got = append(got, m.path+" "+m.active+" "+m.shadow)
			}
		}
		assert.Equal(t, tc.want, strings.Join(got, "|"), "%s and %s", tc.active, tc.shadow)
	}
}

type codeFunc func(ctx context.Context, request []byte) ([]byte, error)

func (f codeFunc) Call(ctx context.Context, request []byte) ([]byte, error) { return f(ctx, request) }

func startShadow(t *testing.T, code codeFunc) *shadow {
	s := newShadow("cart", code, false, 1, time.Second, time.Now)
	go s.run(t.Context())
	return s
}

const answerOne = `{"entities":[{"turns":[{"reply":1}]}]}`

func TestShadowCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		answer, failure := answerOne, error(nil)
		s := startShadow(t, func(_ context.Context, request []byte) ([]byte, error) {
			assert.NotContains(t, string(request), "unanswered")
			return []byte(answer), failure
		})
		offer := func(e *contract.Entity, reply int) {
			r := result(t, fmt.Sprintf(`{"turns":[{"reply":%d}]}`, reply))
			s.offer([]*contract.Entity{e}, []*contract.Result{r}, nil)
			synctest.Wait()
		}
		offer(entity("add", "unanswered"), 1)
		offer(entity("add"), 2)
		newer := entity("add")
		newer.Version = 2
		offer(newer, 1)
		failure = &contract.Fault{Text: "trap"}
		offer(entity("get"), 1)
		failure = errors.New("down")
		offer(entity("add"), 1)
		answer, failure = `{"entities":[{"turns":[{"replay":1}]}]}`, nil
		offer(entity("add"), 1)

		counts, differences := s.snapshot()
		assert.Contains(t, counts.LastError, "replay")
		assert.EqualValues(t, 1, counts.NewerState)
		counts.LastError, counts.NewerState = "", 0
		assert.Equal(t, spec.ServiceShadowView{
			Compared: 3, Different: 2, Skipped: 1, Errors: 2,
			Commands: []spec.ServiceCommandView{
				{Command: "add", Compared: 2, Different: 1}, {Command: "get", Compared: 1, Different: 1},
			},
		}, counts)
		assert.Equal(t, spec.ServiceDifferenceView{
			Time: differences[0].Time, ID: "e", Command: "add", Message: "7", Path: "reply", Active: "2", Shadow: "1",
		}, differences[0])

		answer = answerOne
		for i := range 2 * batcher.MaxCommands {
			offer(entity(fmt.Sprint("invented", i)), 2)
		}
		counts, differences = s.snapshot()
		assert.Len(t, counts.Commands, batcher.MaxCommands+1)
		assert.Len(t, differences, maxDifferences)
	})
}

// The clock is synctest's.
func TestShadowKeepsToItsShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calls, cost = 10_000, 2 * time.Millisecond
		s := startShadow(t, func(ctx context.Context, _ []byte) ([]byte, error) {
			_ = wait.For(ctx, cost)
			return []byte(answerOne), nil
		})
		results := []*contract.Result{result(t, `{"turns":[{"reply":1}]}`)}
		began := time.Now()
		for range calls {
			s.offer([]*contract.Entity{entity("add")}, results, nil)
			_ = wait.For(t.Context(), time.Millisecond)
		}
		require.Equal(t, calls*time.Millisecond, time.Since(began), "offer never waits")
		_ = wait.For(t.Context(), time.Second)
		counts, _ := s.snapshot()
		assert.EqualValues(t, calls, counts.Compared+counts.Skipped)
		assert.InDelta(t, 0.06, float64(counts.Compared)*cost.Seconds()/10, 0.005, "a twentieth, and the burst")
	})
}

// States of different versions cannot be compared, but their sizes can.
func TestUpgradeAboveTheSizeLimitIsADifference(t *testing.T) {
	sized := func(version, size int) *contract.Result {
		state := `"` + strings.Repeat("x", size-2) + `"`
		return result(t, fmt.Sprintf(`{"version":%d,"state":%s,"turns":[{"reply":null}]}`, version, state))
	}
	const most = contract.MaxState
	assert.Nil(t, compare(entity("add"), sized(1, 10), sized(2, most), nil)[0])
	assert.NotNil(t, compare(entity("add"), sized(1, 10), sized(2, most+1), nil)[0])
	assert.Nil(t, compare(entity("add"), sized(1, most+1), sized(2, most+1), nil)[0])
}

// The read token sees the counts, and only the admin token sees the differences.
func TestShadowCountsOmitItemsOfAlarms(t *testing.T) {
	s := shadow{now: time.Now}
	s.record(&contract.Entity{Turns: []contract.Turn{{Alarm: "expire:ada"}}}, []*mismatch{{}})
	counts, differences := s.snapshot()
	assert.Equal(t, "alarm expire", counts.Commands[0].Command)
	assert.Equal(t, "alarm expire:ada", differences[0].Command)
}
