package conformance

import (
	"errors"
	"strings"

	"github.com/droverhq/drover/durable"
)

type card struct {
	N int64 `json:"n"`
}

var (
	items  = durable.Collection[anything]{Name: "items"}
	others = durable.Collection[anything]{Name: "others"}
	cards  = durable.Collection[card]{Name: "cards"}
	decks  = durable.Collection[[]card]{Name: "decks"}
)

// operation is one step of the commands entries and peek.
type operation struct {
	Op      string   `json:"op"`
	Other   bool     `json:"other"`
	Key     string   `json:"key"`
	Keys    []string `json:"keys"`
	Value   anything `json:"value"`
	Prefix  string   `json:"prefix"`
	From    string   `json:"from"`
	After   string   `json:"after"`
	Before  string   `json:"before"`
	Reverse bool     `json:"reverse"`
	Limit   int      `json:"limit"`
}

func operate(_ *state, t *turn, operations []operation) ([]any, error) {
	results := []any{}
	for _, o := range operations {
		switch o.Op {
		case "refuse":
			return nil, errNo
		case "keep":
			return nil, durable.Keep(errNo)
		case "fail":
			return nil, errors.New("boom")
		}
		results = append(results, o.run(t))
	}
	return results, nil
}

func (o *operation) run(t *turn) any {
	c := items
	if o.Other {
		c = others
	}
	switch o.Op {
	case "get":
		if value, ok := c.Get(t, o.Key); ok {
			return []anything{value}
		}
		return []anything{}
	case "many":
		return c.GetMany(t, o.Keys)
	case "count":
		return c.Count(t)
	case "range":
		return c.Range(t, durable.Range{
			Prefix: o.Prefix, From: o.From, After: o.After, Before: o.Before, Reverse: o.Reverse, Limit: o.Limit,
		})
	case "set":
		c.Set(t, o.Key, o.Value)
	case "delete":
		c.Delete(t, o.Key)
	case "bump":
		old, _ := cards.Get(t, o.Key)
		cards.Update(t, o.Key, card{N: old.N + 1})
	case "rebuild":
		cards.Get(t, o.Key)
		cards.Set(t, o.Key, card{})
	case "deal":
		deck, _ := decks.Get(t, o.Key)
		rest := []card{}
		for _, c := range deck[1:] {
			rest = append(rest, card{N: c.N + 1})
		}
		decks.Update(t, o.Key, rest)
	case "renew":
		cards.Get(t, o.Key)
		cards.Replace(t, o.Key, card{})
	case "destroy":
		t.Delete()
	}
	return nil
}

func moveNotes(s *state, t *turn) (changed bool) {
	for last := len(s.Notes) - 1; last >= 0 && strings.HasPrefix(s.Notes[last], "move:"); last-- {
		items.Set(t, strings.TrimPrefix(s.Notes[last], "move:"), anything("true"))
		s.Notes, changed = s.Notes[:last], true
	}
	return changed
}

type oldCard struct {
	Old *int64 `json:"old"`
	N   int64  `json:"n"`
}

func upgradeCard(c oldCard) (upgraded card, older bool) {
	if c.Old != nil {
		return card{N: *c.Old}, true
	}
	return card{N: c.N - 1}, c.N < 0
}
