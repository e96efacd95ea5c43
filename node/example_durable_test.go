package node_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/node"
)

// Page is the state of one entity.
type Page struct{ Views int }

var (
	Pages = durable.Type[Page]("page")
	View  = durable.Command[Page, durable.None, int]{Name: "view"}
)

func view(p *Page, _ *durable.Turn, _ durable.None) (int, error) {
	p.Views++
	return p.Views, nil
}

// A cluster of one node, without a configuration file, that stores its entities on disk.
func Example_durable() {
	dir, err := os.MkdirTemp("", "drover")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)

	kind := durable.New("page", durable.Options[Page]{}, durable.On(View, view))
	pages := node.NewType("page", kind.Name())
	pages.Persistence, pages.Strategy = "embedded", "builtin:leastshard"
	cfg, err := node.LoadConfigWithTypes([]node.Type{pages}, "", []string{
		"name=a", "data_dir=" + dir,
		"gossip.bind=127.0.0.1:0", "transport.bind=127.0.0.1:0", "http.address=127.0.0.1:0", // any free ports
		"sharding.settle=0s", // no other node will join
	}, kind)
	if err != nil {
		panic(err)
	}
	n, err := node.New(cfg, node.Options{Logger: slog.New(slog.DiscardHandler)}, kind)
	if err != nil {
		panic(err)
	}

	ctx, stop := context.WithCancel(context.Background())
	stopped := make(chan error)
	go func() { stopped <- n.Run(ctx) }()
	if err := n.WaitReady(ctx); err != nil {
		panic(err)
	}

	for _, id := range []string{"home", "home", "about"} {
		views, err := View.Ask(ctx, n, Pages.Ref(id), durable.None{})
		if err != nil {
			panic(err)
		}
		fmt.Println(id, views)
	}

	stop()
	if err := <-stopped; err != nil {
		panic(err)
	}
	// Output:
	// home 1
	// home 2
	// about 1
}
