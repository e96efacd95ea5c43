package spec

import (
	"net/url"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

// requireRoundTrip checks the target that the client sends for a request, and that the server decodes the same request.
func requireRoundTrip[Request, Reply any](t *testing.T, op Op[Request, Reply], r Request, want string) {
	t.Helper()
	path, query := op.Target(r)
	require.Equal(t, want, strings.TrimSuffix(path+"?"+query.Encode(), "?"))
	var segments []string
	for i, part := range strings.Split(op.Pattern, "/") {
		if isVariable(part) {
			segment, err := url.PathUnescape(strings.Split(path, "/")[i])
			require.NoError(t, err)
			segments = append(segments, segment)
		}
	}
	var got Request
	require.NoError(t, op.Bind(&got, segments, query, func() Types { return Types{"cart", "kv"} }))
	require.Equal(t, r, got)
}

func TestRequestsSurviveTheirEncoding(t *testing.T) {
	requireRoundTrip(t, DropType, DropRequest{Type: "old"}, "/cluster/types/old/drop")
	requireRoundTrip(t, DropType, DropRequest{Type: "..", Confirm: true}, "/cluster/types/%2E%2E/drop?confirm=1")
	requireRoundTrip(t, Drain, DrainRequest{On: true}, "/cluster/drain")
	requireRoundTrip(t, Drain, DrainRequest{Type: new(sharding.TypeName(""))}, "/cluster/drain?on=false&type=")
	requireRoundTrip(t, PinShard, PlaceRequest{Type: "kv", Node: "a&b"}, "/cluster/shards/kv/0/pin?node=a%26b")
	requireRoundTrip(t, Stuck, StuckRequest{Limit: DefaultStuckLimit}, "/cluster/stuck")
	requireRoundTrip(t, Stuck, StuckRequest{Type: "kv", Limit: 7}, "/cluster/stuck?limit=7&type=kv")
	requireRoundTrip(t, SkipWork, SkipRequest{Type: "{id}", ID: "a/b\xff", Work: 1<<64 - 1},
		"/cluster/entities/%7Bid%7D/a%2Fb%FF/skip?work=18446744073709551615")
}

func TestAnIntegerMustFitItsField(t *testing.T) {
	f, n := field{Param: Param{Name: "n"}}, new(int8)
	assert.NoError(t, f.parse(reflect.ValueOf(n).Elem(), "127"))
	assert.ErrorContains(t, f.parse(reflect.ValueOf(n).Elem(), "128"), `parameter n is "128": want 1 to 127`)
}

func TestADeclarationMustMatchItsRequest(t *testing.T) {
	type unsupported struct {
		N float64 `path:"n"`
	}
	for name, wrong := range map[string]func(){
		"no field for a segment":   func() { declare[None, None](Route{Pattern: "/{type}"}) },
		"no field for a parameter": func() { declare[None, None](Route{Pattern: "/a", Query: []Param{{Name: "n"}}}) },
		"an undescribed parameter": func() { declare[NodeRequest, None](Route{Pattern: "/a"}) },
		"a parameter in the body":  func() { declare[TypeRequest, None](Route{Pattern: "/{type}", Body: &Body{}}) },
		"an unsupported type":      func() { declare[unsupported, None](Route{Pattern: "/{n}"}) },
	} {
		assert.Panics(t, wrong, name)
	}
}
