//go:build !wasip1

package service_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/big"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/service"
)

// change runs one turn on a state, and returns the answer.
func change[S any](t *testing.T, state string, f func(*S)) string {
	do := durable.Command[S, int, int]{Name: "do"}
	handler, err := service.NewHandler(durable.New("k", durable.Options[S]{},
		durable.On(do, func(s *S, _ *durable.Turn, _ int) (int, error) { f(s); return 0, nil })))
	require.NoError(t, err)
	body := fmt.Sprintf(`{"v":1,"op":"turns","type":"k","entities":[{"id":"a","version":1,"state":%s,`+
		`"turns":[{"command":"do","message":0,"now":1000}]}]}`, state)
	w := httptest.NewRecorder()
	handler.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body)))
	require.Equal(t, http.StatusOK, w.Code, w.Body)
	return w.Body.String()
}

type (
	Left    struct{ N int }
	Right   struct{ N int }
	stamped struct {
		time.Time
		Cents int
	}
	writesOnly struct{ A, B int }
	readsOnly  struct{ A int }
	sometimes  struct{ A, B int }
	lowerKey   string
)

func (w writesOnly) MarshalJSON() ([]byte, error) { return fmt.Appendf(nil, `{"A":%d}`, w.A), nil }
func (*readsOnly) UnmarshalJSON([]byte) error     { return nil }
func (s sometimes) IsZero() bool                  { return s.A == 0 }

func (k *lowerKey) UnmarshalText(b []byte) error {
	*k = lowerKey(strings.ToLower(string(b)))
	return nil
}

func TestWhatJSONWouldLoseFailsTheTurn(t *testing.T) {
	type (
		collides struct {
			Left
			Right
		}
		shadows struct {
			Left
			N int
		}
		renamed struct {
			A int `json:"B"`
			B int
		}
		nested struct{ Stamped []stamped }
		omits  struct {
			S sometimes `json:",omitzero"`
		}
	)
	for _, c := range [][2]string{
		{".Cents", change(t, `"2026-01-02T03:04:05Z"`, func(s *stamped) { s.Cents = 1 })},
		{".Right.N", change(t, "{}", func(s *collides) { s.Right.N = 1 })},
		{".Left.N", change(t, "{}", func(s *shadows) { s.Left.N = 1 })},
		{".B", change(t, "{}", func(s *renamed) { s.B = 1 })},
		{".B", change(t, "{}", func(s *writesOnly) { s.B = 1 })},
		{".A", change(t, "{}", func(s *readsOnly) { s.A = 1 })},
		{".Stamped.Cents", change(t, "{}", func(s *nested) { s.Stamped = []stamped{{Cents: 1}} })},
		{".S.B", change(t, "{}", func(s *omits) { s.S.B = 1 })},
		{".P", change(t, "{}", func(s *struct{ P *[]int }) { s.P = new([]int) })},
		{".Optional", change(t, "{}", func(s *struct{ *Optional }) { s.Optional = &Optional{} })},
		{".M", change(t, "{}", func(s *struct{ M map[lowerKey]int }) { s.M = map[lowerKey]int{"A": 1} })},
	} {
		assert.Contains(t, c[1], `"failed":"the state cannot be kept`)
		assert.Contains(t, c[1], c[0]+" does not read back")
	}

	alarm := durable.Command[order, stamped, int]{Name: "ship"}
	assert.Contains(t, play(t, "{}", 1, func(_ *order, t *durable.Turn) error {
		return alarm.Tell(t, orders.Ref("b"), stamped{Cents: 1})
	}), ".Cents does not read back")
}

func TestAnEffectResultThatJSONWouldLoseIsRefused(t *testing.T) {
	handler, err := service.NewHandler(kindOf(durable.Outside[order](durable.Effect[int, stamped]{Name: "pay"},
		func(_ context.Context, _ string, cents int) (stamped, error) { return stamped{Cents: cents}, nil })),
		service.WithLogger(slog.New(slog.DiscardHandler)))
	require.NoError(t, err)
	for cents, want := range []string{`{"value":`, `{"refused":{"code":"bad-result"`} {
		body := fmt.Sprintf(`{"v":1,"op":"effect","type":"k","id":"a","name":"pay","key":"k","message":%d}`, cents)
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body)))
		assert.Equal(t, http.StatusOK, w.Code)
		assert.Contains(t, w.Body.String(), want)
	}
}

type Optional struct {
	N int `json:",omitempty"`
}

func TestWhatJSONKeepsIsAccepted(t *testing.T) {
	type state struct {
		Left
		At       time.Time
		Big      *big.Int
		Addr     netip.Addr
		Raw, Nil json.RawMessage
		Number   json.Number
		Empty    []int `json:",omitempty"`
		Cache    int   `json:"-"`
	}
	assert.Contains(t, change(t, "{}", func(s *state) {
		*s = state{
			At: time.Now(), Big: big.NewInt(7), Addr: netip.IPv6Loopback(), Raw: []byte(`[1, 2]`), Empty: []int{},
			Cache: 1,
		}
	}), `"Raw":[1,2]`)
	tell := durable.Command[order, struct{ Any, Nested any }, int]{Name: "ship"}
	assert.Contains(t, play(t, "{}", 1, func(_ *order, t *durable.Turn) error {
		return tell.Tell(t, orders.Ref("b"), struct{ Any, Nested any }{1, map[string]any{"a": Left{2}}})
	}), `"Nested":{"a":{"N":2}}`)
}

func TestUnknownFieldsOfAnOmittedStructSurvive(t *testing.T) {
	type addr struct {
		City string `json:"city"`
	}
	type state struct {
		Addr  addr            `json:"addr,omitzero"`
		Other *addr           `json:"other,omitempty"`
		Named map[string]addr `json:"named,omitempty"`
		List  []*state        `json:"list,omitempty"`
	}
	const full = `{"city":"x","zip":"1"}`
	set, unset := func(s *state) { s.Addr.City = "x" }, func(s *state) { *s = state{} }
	for _, c := range []struct {
		stored string
		change func(*state)
		want   string
	}{
		{`{"addr":{"zip":"1"}}`, set, `{"addr":` + full + `}`},
		{`{"ADDR":{"CITY":"","zip":"1"}}`, set, `{"addr":` + full + `}`},
		{`{"ADDR":{"city":"y","zip":"1"}}`, set, `{"addr":` + full + `}`},
		{`{"addr":` + full + `}`, unset, `{"addr":{"zip":"1"}}`},
		{`{"addr":{"city":"x"},"new":1}`, unset, `{"new":1}`},
		{`{"other":` + full + `,"named":{"a":` + full + `}}`, unset, `{}`},
		{`{"named":{"a":` + full + `,"A":` + full + `}}`, func(s *state) { delete(s.Named, "a") },
			`{"named":{"A":` + full + `}}`},
		{`{"list":[{"addr":{"zip":"1"}}]}`, func(s *state) { set(s.List[0]) }, `{"list":[{"addr":` + full + `}]}`},
	} {
		assert.Contains(t, change(t, c.stored, c.change), `"state":`+c.want+",", c.stored)
	}
}
