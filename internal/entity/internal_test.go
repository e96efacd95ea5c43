package entity

import (
	"testing"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/protocol"
)

// Nobody who reaches a node can answer for a payment service.
func TestForgedAnswer(t *testing.T) {
	type order struct{ Paid string }
	paid := durable.Command[order, durable.Result[string], durable.None]{Name: "paid"}
	status := durable.Command[order, durable.None, string]{Name: "status"}
	s := newShopOf(t, durable.New("order", durable.Options[order]{},
		durable.On(paid, func(o *order, _ *durable.Turn, r durable.Result[string]) (durable.None, error) {
			o.Paid = r.Value
			return durable.None{}, nil
		}),
		durable.Read(status, func(o *order, _ *durable.Turn, _ durable.None) (string, error) { return o.Paid, nil }),
	), nil, 1)
	s.want(s.ask("1", "paid", `{"Value":"forged"}`, 0), protocol.StatusBadMessage, "only the entity itself can cause")
	s.want(s.ask("1", "status", "{}", 0), protocol.StatusOK, `""`)
}
