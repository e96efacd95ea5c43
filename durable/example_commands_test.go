package durable_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/durabletest"
)

// A seat is released after ten minutes, even if the node restarts meanwhile.
func ExampleCommand_At() {
	type Seat struct{ HeldBy string }
	hold := durable.Command[Seat, string, durable.None]{Name: "hold"}
	release := durable.Command[Seat, durable.None, durable.None]{Name: "release"}
	kind := durable.New("seat", durable.Options[Seat]{},
		durable.On(hold, func(s *Seat, t *durable.Turn, user string) (durable.None, error) {
			s.HeldBy = user
			release.At(t, t.Now().Add(10*time.Minute), durable.None{})
			return durable.None{}, nil
		}),
		durable.Internal(release, func(s *Seat, _ *durable.Turn, _ durable.None) (durable.None, error) {
			s.HeldBy = ""
			return durable.None{}, nil
		}))

	system := durabletest.New(new(testing.T), kind) // in a test, pass its own t
	seat := durable.Type[Seat]("seat").Ref("12A")
	if _, err := hold.Ask(context.Background(), system, seat, "ada"); err != nil {
		panic(err)
	}
	system.Restart()
	for range 2 {
		system.Advance(6 * time.Minute)
		fmt.Printf("held by %q\n", durabletest.State(system, seat).HeldBy)
	}
	// Output:
	// held by "ada"
	// held by ""
}

// A retry with the same key returns the first reply, and does not run the command again.
func ExampleWithKey() {
	type Counter struct{ Value int }
	add := durable.Command[Counter, int, int]{Name: "add"}
	kind := durable.New("counter", durable.Options[Counter]{},
		durable.On(add, func(c *Counter, _ *durable.Turn, n int) (int, error) {
			c.Value += n
			return c.Value, nil
		}))

	system := durabletest.New(new(testing.T), kind) // in a test, pass its own t
	sold := durable.Type[Counter]("counter").Ref("sold")
	for _, key := range []string{"order-1", "order-1", "order-2"} {
		value, err := add.Ask(durable.WithKey(context.Background(), key), system, sold, 5)
		fmt.Println(key, value, err)
	}
	// Output:
	// order-1 5 <nil>
	// order-1 5 <nil>
	// order-2 10 <nil>
}
