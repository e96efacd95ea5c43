//go:build wasip1

// Command counter is the smallest counter as a module in Go. The benchmark -services builds it.
package main

import (
	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/service"
)

type counter struct {
	Value int64 `json:"value"`
}

var (
	add = durable.Command[counter, int64, int64]{Name: "add"}
	get = durable.Command[counter, bool, int64]{Name: "get"}
)

func init() {
	service.Register(durable.New("counter", durable.Options[counter]{},
		durable.On(add, func(c *counter, _ *durable.Turn, n int64) (int64, error) {
			c.Value += n
			return c.Value, nil
		}),
		durable.Read(get, func(c *counter, _ *durable.Turn, _ bool) (int64, error) { return c.Value, nil }),
	))
}

func main() {}
