package client_test

import (
	"context"
	"fmt"

	"github.com/droverhq/drover/client"
	"github.com/droverhq/drover/durable"
)

// Call sends JSON to any entity, here to the built-in counter of the example node.toml.
func ExampleClient_Call() {
	address, stop := startExampleNode() // such as "127.0.0.1:8080"
	defer stop()

	c, err := client.New(client.Config{Addresses: []string{address}})
	if err != nil {
		panic(err)
	}
	defer c.Close()

	var reply struct{ Value int }
	if err := c.Call(context.Background(), "counter", "user-42", map[string]int{"add": 2}, &reply); err != nil {
		panic(err)
	}
	fmt.Println(reply.Value)
	// Output: 2
}

// Typed commands work through a client as they do through an embedded node.
func Example_typedCommands() {
	// These declarations are usually in a package that the callers share with the entity.
	type Counter struct{ Value int }
	counters := durable.Type[Counter]("counter")
	add := durable.Command[Counter, int, Counter]{Name: "add"}

	address, stop := startExampleNode() // such as "127.0.0.1:8080"
	defer stop()

	c, err := client.New(client.Config{Addresses: []string{address}})
	if err != nil {
		panic(err)
	}
	defer c.Close()

	for _, n := range []int{2, 3} {
		reply, err := add.Ask(context.Background(), c, counters.Ref("user-42"), n)
		if err != nil {
			panic(err)
		}
		fmt.Println(reply.Value)
	}
	// Output:
	// 2
	// 5
}
