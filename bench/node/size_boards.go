package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/node"
	"github.com/droverhq/drover/sharding"
)

// cardBytes is the size of a card in a JSON object, with its key.
const cardBytes = 100

type card struct {
	Title  string `json:"title"`
	Column int    `json:"column"`
}

type cardMove struct {
	ID     string `json:"id"`
	Column int    `json:"column"`
}

func cardID(i int) string { return fmt.Sprintf("c%06d", i) }

// randomMove chooses among so many columns that a move nearly always changes its card.
func randomMove(cards int) cardMove { return cardMove{cardID(rand.IntN(cards)), rand.IntN(1_000_000)} }

func moveMessage(m cardMove) string {
	return fmt.Sprintf(`{"move":{"id":%q,"column":%d}}`, m.ID, m.Column)
}

func readMessage(m cardMove) string { return fmt.Sprintf(`{"card":{"id":%q}}`, m.ID) }

func newCards(from, to int) map[string]card {
	title := workload{size: cardBytes - len(`"c000000":{"title":"","column":100000},`)}
	cards := map[string]card{}
	for i := from; i < to; i++ {
		cards[cardID(i)] = card{title.value(), 100_000}
	}
	return cards
}

type boardState struct{ Cards map[string]card }

var (
	fillBoard = durable.Command[boardState, map[string]card, bool]{Name: "fill"}
	moveCard  = durable.Command[boardState, cardMove, bool]{Name: "move"}

	errNoCard = errors.New("the board has no such card")
)

// mapBoard keeps its cards in its state.
func mapBoard() sharding.Kind {
	return durable.New("map", durable.Options[boardState]{},
		durable.On(fillBoard, func(b *boardState, _ *durable.Turn, cards map[string]card) (bool, error) {
			maps.Copy(cards, b.Cards)
			b.Cards = cards
			return true, nil
		}),
		durable.On(moveCard, func(b *boardState, _ *durable.Turn, m cardMove) (bool, error) {
			c, found := b.Cards[m.ID]
			if !found {
				return false, errNoCard
			}
			b.Cards[m.ID] = card{c.Title, m.Column}
			return true, nil
		}))
}

func collectionBoard() sharding.Kind {
	cards := durable.Collection[card]{Name: "cards"}
	return durable.New("collection", durable.Options[boardState]{},
		durable.On(fillBoard, func(_ *boardState, t *durable.Turn, added map[string]card) (bool, error) {
			for id, c := range added {
				cards.Set(t, id, c)
			}
			return true, nil
		}),
		durable.On(moveCard, func(_ *boardState, t *durable.Turn, m cardMove) (bool, error) {
			c, found := cards.Get(t, m.ID)
			if !found {
				return false, errNoCard
			}
			cards.Set(t, m.ID, card{c.Title, m.Column})
			return true, nil
		}))
}

// runBoardNode is `drover run --config FILE` with the boards compiled in. It runs until it is killed.
func runBoardNode(file string) error {
	kinds := []sharding.Kind{mapBoard(), collectionBoard()}
	cfg, err := node.LoadConfig(file, nil, kinds...)
	if err != nil {
		return err
	}
	n, err := node.New(cfg, node.Options{}, kinds...)
	if err != nil {
		return err
	}
	return n.Run(context.Background())
}
