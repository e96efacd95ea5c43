package worker_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/droverhq/drover/worker"
)

// A poller works on each of its shards once a second, and hands them off when it is terminated.
func Example() {
	w, err := worker.New(worker.Config{
		Addresses: []string{"10.0.0.1:8080", "10.0.0.2:8080", "10.0.0.3:8080"},
		Token:     os.Getenv("DROVER_TOKEN"),
		Type:      "poller",
		Name:      os.Getenv("HOSTNAME"),
		Handle: func(ctx context.Context, shard *worker.Shard) error {
			for shard.Held() {
				fmt.Println("polling shard", shard.ID(), "with epoch", shard.Epoch())
				select {
				case <-time.After(time.Second):
				case <-ctx.Done():
					return nil
				}
			}
			return nil
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := w.Run(ctx); err != nil {
		log.Print(err)
	}
}

// A server answers only for the keys whose shards it holds.
func ExampleWorker_Acquire() {
	var w *worker.Worker // with Config.Address, and running

	http.HandleFunc("GET /rooms/{key}", func(reply http.ResponseWriter, r *http.Request) {
		shard, release, err := w.Acquire(r.PathValue("key"))
		if err != nil {
			http.Error(reply, err.Error(), http.StatusMisdirectedRequest)
			return
		}
		defer release()
		fmt.Fprintln(reply, "served with epoch", shard.Epoch())
	})
}
