// A shopping cart. Each ID is one durable entity: the node stores its state, and runs its commands one at a time.
package main

import (
	"time"

	"github.com/droverhq/drover/durable"
)

const (
	name   = "__NAME__"
	expiry = 30 * time.Minute
)

// Cart is the state.
type Cart struct {
	Items Items `json:"items"`
}

// Items has the count of each item.
type Items map[string]int

// Line is the message of Add.
type Line struct {
	Item  string `json:"item"`
	Count int    `json:"count"`
}

// Item is the message of Remove.
type Item struct {
	Item string `json:"item"`
}

// The commands, with their messages and replies.
var (
	Add      = durable.Command[Cart, Line, Items]{Name: "add"}
	Remove   = durable.Command[Cart, Item, Items]{Name: "remove"}
	List     = durable.Command[Cart, durable.None, Items]{Name: "items"}
	Checkout = durable.Command[Cart, durable.None, Items]{Name: "checkout"}
	Expire   = durable.Command[Cart, durable.None, durable.None]{Name: "expire"}
)

// The refusals.
var (
	ErrBadItem   = &durable.Error{Code: "bad-item", Text: "the item needs a name"}
	ErrBadCount  = &durable.Error{Code: "bad-count", Text: "the count must be at least 1"}
	ErrNotInCart = &durable.Error{Code: "not-in-cart", Text: "the item is not in the cart"}
	ErrEmpty     = &durable.Error{Code: "empty", Text: "the cart is empty"}
)

var kind = durable.New(name, durable.Options[Cart]{},
	durable.On(Add, add),
	durable.On(Remove, remove),
	durable.On(Checkout, checkout),
	durable.Read(List, list),
	durable.Internal(Expire, expire),
)

func add(c *Cart, t *durable.Turn, l Line) (Items, error) {
	switch {
	case l.Item == "":
		return nil, ErrBadItem
	case l.Count < 1:
		return nil, ErrBadCount
	case c.Items == nil:
		c.Items = Items{}
	}
	c.Items[l.Item] += l.Count
	Expire.At(t, t.Now().Add(expiry), durable.None{})
	return c.Items, nil
}

func remove(c *Cart, t *durable.Turn, i Item) (Items, error) {
	if c.Items[i.Item] == 0 {
		return nil, ErrNotInCart
	}
	delete(c.Items, i.Item)
	Expire.At(t, t.Now().Add(expiry), durable.None{})
	return c.Items, nil
}

func checkout(c *Cart, t *durable.Turn, _ durable.None) (Items, error) {
	if len(c.Items) == 0 {
		return nil, ErrEmpty
	}
	t.Delete()
	return c.Items, nil
}

func list(c *Cart, _ *durable.Turn, _ durable.None) (Items, error) {
	if c.Items == nil {
		return Items{}, nil // {} rather than null
	}
	return c.Items, nil
}

func expire(_ *Cart, t *durable.Turn, _ durable.None) (durable.None, error) {
	t.Delete()
	return durable.None{}, nil
}
