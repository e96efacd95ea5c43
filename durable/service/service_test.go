//go:build !wasip1

package service_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/service"
	"github.com/droverhq/drover/sharding"
)

// sdk/conformance tests the protocol. These tests cover what is particular to Go.

type line struct {
	SKU   string `json:"sku"`
	Count int    `json:"count,omitempty"`
}

type order struct {
	Lines []line  `json:"lines,omitempty"`
	Note  string  `json:"note,omitempty"`
	Rate  float64 `json:"rate,omitempty"`
}

var (
	do     = durable.Command[order, durable.None, int]{Name: "do"}
	ship   = durable.Command[order, line, int]{Name: "ship"}
	orders = durable.Type[order]("order")
)

// play runs turns of the command "do" on a state, and returns the entity's result.
func play(t *testing.T, state string, turns int, handle func(*order, *durable.Turn) error) string {
	kind := durable.New("order", durable.Options[order]{},
		durable.On(do, func(o *order, t *durable.Turn, _ durable.None) (int, error) { return 1, handle(o, t) }),
		durable.Internal(ship, func(*order, *durable.Turn, line) (int, error) { return 0, nil }))
	handler, err := service.NewHandler(kind, service.WithLogger(slog.New(slog.DiscardHandler)))
	require.NoError(t, err)
	const request = `{"v":1,"op":"turns","type":"order","entities":[{"id":"a","version":1,"state":%s,"turns":[%s]}]}`
	body := fmt.Sprintf(request, state, strings.Repeat(`,{"command":"do","message":{},"now":1000}`, turns)[1:])
	w := httptest.NewRecorder()
	handler.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body)))
	require.Equal(t, http.StatusOK, w.Code, w.Body)
	return strings.TrimSuffix(strings.TrimPrefix(w.Body.String(), `{"entities":[`), "]}")
}

func TestOutcomes(t *testing.T) {
	type turn = durable.Turn
	for name, c := range map[string]struct {
		handle func(*order, *turn) error
		want   string
	}{
		"messages use JSON names": {
			func(_ *order, t *turn) error { ship.Send(t, orders.Ref("b"), line{"tea", 2}, nil); return nil },
			`"sends":[{"type":"order","id":"b","command":"ship","message":{"sku":"tea","count":2}}]`},
		"an alarm is never early": {
			func(_ *order, t *turn) error { ship.At(t, t.Now().Add(time.Microsecond), line{}); return nil },
			`"at":1001,`},
		"ask": {
			func(_ *order, t *turn) error { _, err := ship.Ask(t, t, orders.Ref("b"), line{}); return err },
			`{"turns":[{"failed":"a service cannot ask`},
		"a raw tell in CBOR": {
			func(_ *order, t *turn) error { return t.TellEntity("order", "b", []byte("\x00\xa1\x61a\x01")) },
			`{"turns":[{"failed":"a service can only send commands in JSON`},
		"panic": {
			func(o *order, _ *turn) error { o.Note = "x"; panic("secret") },
			`{"turns":[{"failed":"the entity panicked; its state is unchanged"}]}`},
		"keep without a code": {
			func(o *order, _ *turn) error { o.Note = "x"; return durable.Keep(errors.New("no")) },
			`"state":{"note":"x"},"turns":[{"refused":{"code":"error","text":"no"},"keep":true}]`},
		"NaN": {
			func(o *order, _ *turn) error { o.Rate = math.NaN(); return nil },
			`{"turns":[{"failed":"the state cannot be kept`},
		"invalid UTF-8": {
			func(o *order, _ *turn) error { o.Note = "\xff"; return nil },
			`{"turns":[{"failed":"the state cannot be kept`},
		"too large": {
			func(o *order, _ *turn) error { o.Note = strings.Repeat("x", 1<<20); return nil },
			`{"turns":[{"refused":{"code":"too-large"`},
	} {
		assert.Contains(t, play(t, "{}", 1, c.handle), c.want, name)
	}
}

func TestALargeAnswerEndsTheBatch(t *testing.T) {
	large := line{SKU: strings.Repeat("x", 3<<19)}
	result := play(t, "{}", 8, func(_ *order, t *durable.Turn) error { return ship.Tell(t, orders.Ref("b"), large) })
	assert.Equal(t, 3, strings.Count(result, `"reply"`))
}

func TestUnknownFieldsSurvive(t *testing.T) {
	const state = `{"NOTE":"n","gift":true,"lines":[{"sku":"a","x":1},{"sku":"b","x":9007199254740993}]}`
	assert.Contains(t, play(t, state, 2, func(o *order, _ *durable.Turn) error { o.Lines[0].Count++; return nil }),
		`{"gift":true,"lines":[{"count":2,"sku":"a","x":1},{"sku":"b","x":9007199254740993}],"note":"n"}`)
	assert.Contains(t, play(t, state, 1, func(o *order, _ *durable.Turn) error {
		o.Lines, o.Note = o.Lines[1:], ""
		return nil
	}), `{"gift":true,"lines":[{"sku":"b","x":9007199254740993}]}`)
}

func TestAStateThatDoesNotFitIsNotQuoted(t *testing.T) {
	result := play(t, `{"lines":[{"count":4111.5}]}`, 1, nil)
	assert.Contains(t, result, "raise Options.Version")
	assert.NotContains(t, result, "4111")
}

func kindOf[S any](parts ...durable.Part[S]) sharding.Kind {
	get := durable.Read(durable.Command[S, int, int]{Name: "get"},
		func(*S, *durable.Turn, int) (int, error) { return 0, nil })
	return durable.New("k", durable.Options[S]{}, append(parts, get)...)
}

func TestKindsThatCannotBeServices(t *testing.T) {
	type byRef struct{ Open map[durable.Ref[order]]int }
	type hidden struct {
		N int `json:"-" cbor:"n"`
	}
	for want, kind := range map[string]sharding.Kind{
		"it has events (paid)": kindOf(durable.Apply(durable.Event[order, int]{Name: "paid"}, func(*order, int) {})),
		"byRef.Open has keys":  kindOf[byRef](),
		"hidden.N is stored":   kindOf[hidden](),
		"with durable.New":     {},
	} {
		handler, err := service.NewHandler(kind)
		assert.ErrorContains(t, err, want)
		assert.True(t, handler == nil)
	}
	type fits struct {
		At    map[time.Time]*time.Time
		Next  []fits
		Cache func() `json:"-" cbor:"-"`
	}
	_, err := service.NewHandler(kindOf[fits]())
	assert.NoError(t, err)
}

func TestMissingSecretsAreAnError(t *testing.T) {
	for _, secrets := range [][][]byte{nil, {{}}} {
		_, err := service.NewHandler(kindOf[order](), service.WithSecrets(secrets...))
		assert.ErrorContains(t, err, "missing or empty")
	}
	file := filepath.Join(t.TempDir(), "secrets")
	require.NoError(t, os.WriteFile(file, []byte("\n"), 0o600))
	t.Setenv("DROVER_SECRET_FILE", file)
	t.Setenv("PORT", "0")
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	assert.ErrorContains(t, service.ListenAndServe(ended, kindOf[order]()), "has no secret")
}
