package router_test

import (
	"context"
	"fmt"
	"strings"

	"github.com/droverhq/drover/router"
)

// Each node that can do the work registers a routee. A router on any node picks one of them for each message.
func Example() {
	hub, stop := startExampleHub() // in your program: hub := n.Routees(), where n is a *node.Node
	defer stop()

	shout := func(_ context.Context, text string) (string, error) { return strings.ToUpper(text), nil }
	deregister, err := hub.Register("/user/shout", router.Handler(shout), router.RouteeOptions{Workers: 4})
	if err != nil {
		panic(err)
	}
	defer deregister()

	workers, err := router.New[string, string](hub, "/user/shout", router.RoundRobin)
	if err != nil {
		panic(err)
	}
	defer workers.Stop()

	fmt.Println(workers.Ask(context.Background(), "hello"))
	// Output: HELLO <nil>
}

// A broadcast reaches the routee of every node, and has one answer for each.
func ExampleTyped_AskAll() {
	hub, stop := startExampleHub() // in your program: hub := n.Routees(), where n is a *node.Node
	defer stop()

	evict := func(_ context.Context, key string) (string, error) { return "evicted " + key, nil }
	deregister, err := hub.Register("/user/cache", router.Handler(evict), router.RouteeOptions{})
	if err != nil {
		panic(err)
	}
	defer deregister()

	caches, err := router.New[string, string](hub, "/user/cache", router.Broadcast)
	if err != nil {
		panic(err)
	}
	defer caches.Stop()

	answers, err := caches.AskAll(context.Background(), "prices")
	if err != nil {
		panic(err)
	}
	for _, a := range answers {
		fmt.Println(a.Node, a.Reply, a.Err)
	}
	// Output: a evicted prices <nil>
}
