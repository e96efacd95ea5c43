package main

import (
	"errors"
	"testing"
	"time"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/durabletest"
)

var ada = durable.Type[Cart](name).Ref("ada")

func TestCartExpires(t *testing.T) {
	s := durabletest.New(t, kind)
	if _, err := Add.Ask(t.Context(), s, ada, Line{Item: "tea", Count: 2}); err != nil {
		t.Fatal(err)
	}
	s.Advance(expiry - time.Minute)
	if got := durabletest.State(s, ada).Items["tea"]; got != 2 {
		t.Fatalf("got %d of tea, want 2", got)
	}
	s.Advance(time.Minute)
	if _, err := Checkout.Ask(t.Context(), s, ada, durable.None{}); !errors.Is(err, ErrEmpty) {
		t.Fatalf("got %v, want %v", err, ErrEmpty)
	}
}
