package durable_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/durabletest"
)

// Account is the state of one entity.
type Account struct{ Cents int }

var (
	Accounts = durable.Type[Account]("account")
	Book     = durable.Command[Account, int, int]{Name: "book"}

	ErrOverdrawn = &durable.Error{Code: "overdrawn", Text: "the balance is too low"}
)

func book(a *Account, _ *durable.Turn, cents int) (int, error) {
	a.Cents += cents
	if a.Cents < 0 {
		return 0, ErrOverdrawn // rolls the change back
	}
	return a.Cents, nil
}

// A command's changes survive a restart, unless it returns an error.
func Example() {
	kind := durable.New("account", durable.Options[Account]{}, durable.On(Book, book))
	// In production, the system is a *node.Node or a *client.Client. In a test, pass the test's own t.
	system := durabletest.New(new(testing.T), kind)
	ctx, ada := context.Background(), Accounts.Ref("ada")

	fmt.Println(Book.Ask(ctx, system, ada, 500))

	_, err := Book.Ask(ctx, system, ada, -900)
	fmt.Println("overdrawn:", errors.Is(err, ErrOverdrawn))

	system.Restart()
	fmt.Println(Book.Ask(ctx, system, ada, -200))
	// Output:
	// 500 <nil>
	// overdrawn: true
	// 300 <nil>
}
