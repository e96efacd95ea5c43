package durabletest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/durabletest"
	"github.com/droverhq/drover/sharding"
)

// A shop: an order reserves what it needs from stock, and has it paid for. It ends if one of these is refused, or if
// it is not paid within an hour. Answers may still come after that: then the order gives back what it gets.

type Stock struct{ Free, Reserved int }

type Order struct {
	Wants    []string
	Cents    int64
	Reserved []string
	State    string
}

type Placing struct {
	SKUs  []string
	Cents int64
}

var (
	stock = durable.Type[Stock]("stock")
	order = durable.Type[Order]("order")

	Deliver = durable.Command[Stock, int, int]{Name: "deliver"}
	Return  = durable.Command[Stock, int, int]{Name: "return"}
	Place   = durable.Command[Order, Placing, durable.None]{Name: "place"}
	GiveUp  = durable.Command[Order, durable.None, durable.None]{Name: "give-up"}
	Status  = durable.Command[Order, durable.None, string]{Name: "status"}
	Refund  = durable.Effect[string, durable.None]{Name: "refund"}

	ErrPlaced  = &durable.Error{Code: "placed", Text: "the order has been placed already"}
	ErrSoldOut = &durable.Error{Code: "sold-out", Text: "sold out"}
	ErrNoMoney = &durable.Error{Code: "no-money", Text: "the card has no money"}
)

var (
	Reserve  = durable.Command[Stock, int, string]{Name: "reserve"} // answers with the SKU
	Reserved = durable.Command[Order, durable.Result[string], durable.None]{Name: "reserved"}
	Charge   = durable.Effect[int64, string]{Name: "charge"} // outside of Drover; answers with a receipt
	Paid     = durable.Command[Order, durable.Result[string], durable.None]{Name: "paid"}
)

func stockKind() sharding.Kind {
	return durable.New("stock", durable.Options[Stock]{},
		durable.On(Deliver, func(s *Stock, _ *durable.Turn, n int) (int, error) {
			s.Free += n
			return s.Free, nil
		}),
		durable.On(Reserve, func(s *Stock, t *durable.Turn, n int) (string, error) {
			s.Free -= n // an error undoes it
			if s.Free < 0 {
				return "", ErrSoldOut
			}
			s.Reserved += n
			return t.ID(), nil
		}),
		durable.On(Return, func(s *Stock, _ *durable.Turn, n int) (int, error) {
			s.Free += n
			s.Reserved -= n
			return s.Free, nil
		}),
	)
}

func orderKind(cards *Cards) sharding.Kind {
	return durable.New("order", durable.Options[Order]{},
		durable.On(Place, placeOrder),
		durable.On(Reserved, reserved),
		durable.On(Paid, paid),
		durable.Internal(GiveUp, func(o *Order, t *durable.Turn, _ durable.None) (durable.None, error) {
			return o.end(t, "given up")
		}),
		durable.Read(Status, func(o *Order, _ *durable.Turn, _ durable.None) (string, error) { return o.State, nil }),
		durable.Outside[Order](Charge, cards.Charge),
		durable.Outside[Order](Refund, cards.Refund),
	)
}

func placeOrder(o *Order, t *durable.Turn, p Placing) (durable.None, error) {
	if !t.New() {
		return durable.None{}, ErrPlaced
	}
	o.Wants, o.Cents, o.State = p.SKUs, p.Cents, "reserving"
	for _, sku := range p.SKUs {
		Reserve.Send(t, stock.Ref(sku), 1, Reserved)
	}
	GiveUp.At(t, t.Now().Add(time.Hour), durable.None{})
	return durable.None{}, nil
}

func reserved(o *Order, t *durable.Turn, r durable.Result[string]) (durable.None, error) {
	if r.Err() == nil {
		o.Reserved = append(o.Reserved, r.Value)
	}
	switch {
	case o.State != "reserving": // too late
		return o.end(t, o.State)
	case r.Err() != nil:
		return o.end(t, "sold out")
	case len(o.Reserved) == len(o.Wants):
		o.State = "paying"
		Charge.Start(t, o.Cents, Paid)
	}
	return durable.None{}, nil
}

func paid(o *Order, t *durable.Turn, r durable.Result[string]) (durable.None, error) {
	switch {
	case r.Err() != nil:
		return o.end(t, "no money")
	case o.State != "paying": // too late
		Refund.Start(t, r.Value, nil)
	default:
		o.State = "paid"
		GiveUp.Cancel(t)
	}
	return durable.None{}, nil
}

// end gives back what is reserved.
func (o *Order) end(t *durable.Turn, state string) (durable.None, error) {
	for _, sku := range o.Reserved {
		Return.Send(t, stock.Ref(sku), 1, nil)
	}
	o.Reserved, o.State = nil, state
	GiveUp.Cancel(t)
	return durable.None{}, nil
}

// Cards is a payment service: it charges once for each key.
type Cards struct {
	charged map[string]int64
	limit   int64
	away    bool
}

func (c *Cards) Charge(_ context.Context, key string, cents int64) (string, error) {
	switch {
	case c.away:
		return "", errors.New("the payment service does not answer") // so it is tried again
	case cents > c.limit:
		return "", ErrNoMoney // an answer
	}
	c.charged[key] = cents
	return key, nil
}

func (c *Cards) Refund(_ context.Context, _, receipt string) (durable.None, error) {
	delete(c.charged, receipt)
	return durable.None{}, nil
}

func (c *Cards) total() (sum int64) {
	for _, cents := range c.charged {
		sum += cents
	}
	return sum
}

// Whatever goes wrong, and whenever: money and stock agree.
func TestShop(t *testing.T) {
	for name, c := range map[string]struct {
		milk, tea int           // in stock
		limit     int64         // of the card
		away      time.Duration // the payment service, from the beginning
		want      string
	}{
		"paid":              {milk: 1, tea: 1, limit: 500, want: "paid"},
		"milk is sold out":  {milk: 0, tea: 1, limit: 500, want: "sold out"},
		"tea is sold out":   {milk: 1, tea: 0, limit: 500, want: "sold out"},
		"no money":          {milk: 1, tea: 1, limit: 499, want: "no money"},
		"nobody can charge": {milk: 1, tea: 1, limit: 500, away: 2 * time.Hour, want: "given up"},
	} {
		t.Run(name, func(t *testing.T) {
			if c.away > 0 && testing.Short() {
				t.Skip("injects a fault into each of many retries")
			}
			cards := &Cards{}
			kinds := []sharding.Kind{stockKind(), orderKind(cards)}
			durabletest.EveryFault(t, kinds, func(t *testing.T, s *durabletest.System) {
				*cards = Cards{charged: map[string]int64{}, limit: c.limit, away: c.away > 0}
				ctx := t.Context()
				_, err := Deliver.Ask(ctx, s, stock.Ref("milk"), c.milk)
				require.NoError(t, err)
				_, err = Deliver.Ask(ctx, s, stock.Ref("tea"), c.tea)
				require.NoError(t, err)
				placing := Placing{SKUs: []string{"milk", "tea"}, Cents: 500}
				_, err = Place.Ask(ctx, s, order.Ref("1"), placing)
				require.NoError(t, err)
				_, err = Place.Ask(ctx, s, order.Ref("1"), placing)
				require.ErrorIs(t, err, ErrPlaced)
				s.Advance(c.away)
				cards.away = false
				s.Settle()

				state, err := Status.Ask(ctx, s, order.Ref("1"), durable.None{})
				require.NoError(t, err)
				assert.Equal(t, c.want, state)
				sold := 0
				if c.want == "paid" {
					sold = 1
				}
				assert.Equal(t, int64(500*sold), cards.total())
				assert.Equal(t, Stock{Free: c.milk - sold, Reserved: sold}, durabletest.State(s, stock.Ref("milk")))
				assert.Equal(t, Stock{Free: c.tea - sold, Reserved: sold}, durabletest.State(s, stock.Ref("tea")))
			})
		})
	}
}
