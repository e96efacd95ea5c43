// Command worker works on the shards that Drover gives it.
package main

import (
	"cmp"
	"context"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/droverhq/drover/worker"
)

// handle runs in a goroutine for each shard. Its return lets the next owner start.
func handle(ctx context.Context, shard *worker.Shard) error {
	log.Printf("shard %d starts with epoch %d", shard.ID(), shard.Epoch())
	shard.SetLoad("cost", []float64{500, 100, 100}[shard.ID()%3]) // Report what the work really costs.
	for {
		select {
		case <-time.After(time.Second):
			// Do the work here if shard.Held(), and let your store reject a lower epoch than it has seen.
		case <-ctx.Done():
			log.Printf("shard %d stops", shard.ID())
			return nil
		}
	}
}

// token is called for each request, so the worker follows a rotation of the file.
func token() (string, error) {
	path := os.Getenv("DROVER_TOKEN_FILE")
	if path == "" {
		return os.Getenv("DROVER_TOKEN"), nil
	}
	text, err := os.ReadFile(path)
	return string(text), err
}

func main() {
	host, _ := os.Hostname()
	w, err := worker.New(worker.Config{
		Addresses: strings.Split(cmp.Or(os.Getenv("DROVER_ADDRESS"), "127.0.0.1:8080"), ","),
		TokenFunc: token,
		CAFile:    os.Getenv("DROVER_CA_FILE"),
		Type:      "__NAME__",
		Name:      cmp.Or(os.Getenv("DROVER_WORKER"), host),
		Handle:    handle,
	})
	if err == nil {
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
		err = w.Run(ctx)
		stop()
	}
	if err != nil {
		log.Fatal(err)
	}
}
