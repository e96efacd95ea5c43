package builtin

import (
	"math"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/sharding"
)

// Counter is the name of the counter's kind.
const Counter = "counter"

// CounterState is what a counter keeps.
type CounterState struct{ Value int64 }

// CounterReply answers every command of a counter with the value after it.
type CounterReply struct {
	Value int64 `json:"value"`
}

// The commands of a counter: {"add":n} and {"get":true}.
var (
	CounterAdd = durable.Command[CounterState, int64, CounterReply]{Name: "add"}
	CounterGet = durable.Command[CounterState, bool, CounterReply]{Name: "get"}
)

var errOverflow = &durable.Error{
	Code: "overflow",
	Text: "the counter would leave the range of int64: it keeps its value",
}

func counter() sharding.Kind {
	return durable.New(Counter, durable.Options[CounterState]{},
		durable.On(CounterAdd, func(c *CounterState, _ *durable.Turn, n int64) (CounterReply, error) {
			if n > 0 && c.Value > math.MaxInt64-n || n < 0 && c.Value < math.MinInt64-n {
				return CounterReply{}, errOverflow
			}
			c.Value += n
			return CounterReply(*c), nil
		}),
		durable.Read(orNull(CounterGet), func(c *CounterState, _ *durable.Turn, _ *bool) (CounterReply, error) {
			return CounterReply(*c), nil
		}),
	)
}
