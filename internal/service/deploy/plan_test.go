package deploy

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/protocol"
)

type (
	code   = protocol.ServiceCode
	record = protocol.ServiceRecord
)

func at(url string, version int) code { return code{URL: url, Release: "r", Version: version} }

func TestPlan(t *testing.T) {
	a, b, c, b2 := at("a", 1), at("b", 1), at("c", 1), at("b", 2)
	one := func(running, target code) []prepared { return []prepared{{"n", target, running, false}} }
	later := code{URL: "a", Release: "s", Version: 1}
	swap := Change{Op: Swap, Code: code{URL: "b"}}
	cart, site := code{URL: "a", Name: "cart", Version: 1}, code{URL: "b", Name: "site", Version: 1}
	local, spelled := code{URL: "http://127.0.0.1:80/", Version: 1}, code{URL: "http://LOCALHOST", Version: 1}
	for name, tc := range map[string]struct {
		change Change
		from   record
		hosts  []prepared
		want   *record // without Seq; nil: no entry
		err    string
	}{
		"the first swap keeps the files' code": {
			change: swap, hosts: one(a, b), want: &record{Active: b, Previous: &a, Cause: "swap"},
		},
		"files that disagree stay files": {
			change: swap, hosts: []prepared{{"n", b, a, false}, {"m", b, c, false}},
			want: &record{Active: b, Previous: new(at("", 1)), Cause: "swap"},
		},
		"back to the files": {
			change: Change{Op: Swap}, from: record{Active: b}, hosts: one(b, a),
			want: &record{Active: at("", 1), Previous: &b, Cause: "swap"},
		},
		"a repeated swap": {change: swap, from: record{Active: b, Previous: &a}, hosts: one(b, b)},
		"a swap to the files' code has nothing to return to": {
			change: swap, hosts: one(b, b), want: &record{Active: b, Cause: "swap"},
		},
		"a swap keeps another shadow and forgets a failure": {
			change: swap, from: record{Active: a, Shadow: &c, Failure: "x"}, hosts: one(a, b),
			want: &record{Active: b, Previous: &a, Shadow: &c, Cause: "swap"},
		},
		"a higher version": {change: swap, hosts: one(a, b2), err: "from 1 to 2"},
		"another service":  {change: swap, hosts: one(cart, site), err: `the new code is the service "site"`},
		"a renamed service": {
			change: Change{Op: Swap, Code: code{URL: "b"}, Force: true}, hosts: one(cart, site),
			want: &record{Active: site, Previous: &cart, Cause: "swap"},
		},
		"a rollback across a new name": {
			change: Change{Op: Rollback}, from: record{Active: site, Previous: &cart}, hosts: one(site, cart),
			want: &record{Active: cart, Cause: "rollback"},
		},
		"force is not one-way": {
			change: Change{Op: Promote, Force: true}, from: record{Shadow: &b2}, hosts: one(a, b2), err: "raises",
		},
		"one way": {
			change: Change{Op: Promote, OneWay: true}, from: record{Shadow: &b2}, hosts: one(a, b2),
			want: &record{Active: b2, Previous: &a, Cause: "promote"},
		},
		"old code that never answered": {
			change: swap, hosts: one(code{URL: "a"}, b2),
			want: &record{Active: b2, Previous: &code{URL: "a"}, Cause: "swap"},
		},
		"one host's URL has newer code": {
			change: swap, from: record{Active: a}, hosts: []prepared{{"n", b, a, false}, {"m", b, at("a", 2), false}},
			err: "lowers",
		},
		"the record remembers the version": {
			change: swap, from: record{Active: at("a", 2)}, hosts: one(code{URL: "a"}, b), err: "lowers",
		},
		"hosts reach different versions": {
			change: swap, hosts: []prepared{{"n", b, a, false}, {"m", b2, a, false}},
			err: "1 on node n and 2 on node m",
		},
		"rollback": {
			change: Change{Op: Rollback, failure: "x", Revision: 4}, from: record{Seq: 4, Active: b, Previous: &a},
			hosts: one(b, a), want: &record{Active: a, Cause: "rollback", Failure: "x"},
		},
		"an overtaken rollback": {
			change: Change{Op: Rollback, Revision: 3}, from: record{Seq: 4, Previous: &a}, err: "meanwhile",
		},
		"rollback across a version": {
			change: Change{Op: Rollback}, from: record{Active: b2, Previous: &a}, hosts: one(b2, a), err: "from 2 to 1",
		},
		"forced rollback": {
			change: Change{Op: Rollback, Force: true}, from: record{Active: b2, Previous: &a}, hosts: one(b2, a),
			want: &record{Active: a, Cause: "rollback"},
		},
		"rollback to the higher version that was forced away": {
			change: Change{Op: Rollback}, from: record{Active: a, Previous: &b2}, hosts: one(a, b2),
			want: &record{Active: b2, Cause: "rollback"},
		},
		"rollback to a URL whose version has risen": {
			change: Change{Op: Rollback}, from: record{Active: a, Previous: &b}, hosts: one(a, b2), err: "from 1 to 2",
		},
		"the same, automatically": {
			change: Change{Op: Rollback, failure: "x"}, from: record{Active: a, Previous: &b}, hosts: one(a, b2),
			err: "from 1 to 2",
		},
		"rollback to a URL that has another release": {
			change: Change{Op: Rollback, Force: true}, from: record{Active: b, Previous: &a}, hosts: one(b, later),
			err: "now has",
		},
		"an automatic rollback, if one host has another release": {
			change: Change{Op: Rollback, failure: "x"}, from: record{Active: b, Previous: &a},
			hosts: []prepared{{"n", a, b, false}, {"m", later, b, false}}, err: "now has",
		},
		"promotion of a shadow that has been replaced": {
			change: Change{Op: Promote}, from: record{Active: b, Shadow: &a}, hosts: one(b, later), err: "now has",
		},
		"a shadow without a release takes the place of the previous code": {
			change: Change{Op: Shadow, Code: code{URL: "a"}}, from: record{Active: b, Previous: &cart},
			hosts: one(b, cart), want: &record{Active: b, Shadow: &cart},
		},
		"and so it does under another spelling of the URL": {
			change: Change{Op: Shadow, Code: code{URL: spelled.URL}}, from: record{Active: b, Previous: &local},
			hosts: one(b, spelled), want: &record{Active: b, Shadow: &spelled},
		},
		"nothing to roll back": {change: Change{Op: Rollback}, err: "no previous code"},
		"nothing to promote":   {change: Change{Op: Promote}, err: "no shadow"},
		"a shadow of any version": {
			change: Change{Op: Shadow, Code: swap.Code}, hosts: one(a, b2), want: &record{Shadow: &b2},
		},
		"a shadow of itself": {change: Change{Op: Shadow, Code: swap.Code}, hosts: one(b, b), err: "already runs"},
		"end of a shadow": {
			change: Change{Op: EndShadow}, from: record{Active: a, Shadow: &b}, want: &record{Active: a},
		},
		"end of no shadow": {change: Change{Op: EndShadow}},
	} {
		t.Run(name, func(t *testing.T) {
			entry, err := tc.change.plan(tc.from, tc.hosts)
			if tc.err != "" {
				require.ErrorContains(t, err, tc.err)
				return
			}
			require.NoError(t, err)
			if tc.want == nil {
				assert.Nil(t, entry)
				return
			}
			tc.want.Seq = tc.from.Seq + 1
			assert.Equal(t, *tc.want, entry.Record)
			assert.Equal(t, tc.change.Op != Shadow && tc.change.Op != EndShadow, entry.Activates)
		})
	}
}

func TestASwapToTheActiveCodeStartsNoProbation(t *testing.T) {
	url, module := at("b", 1), code{Module: [32]byte{1}, Source: "old.wasm", Version: 1}
	newRelease, newName := url, module
	newRelease.Release, newName.Source = "later", "new.wasm"
	for active, target := range map[code]code{url: newRelease, module: newName, at("", 1): url} {
		from := record{Active: active, Previous: new(at("a", 1))}
		entry, err := (&Change{Op: Swap, Code: target}).plan(from, []prepared{{"n", target, target, false}})
		require.NoError(t, err)
		assert.False(t, entry.Activates, "Changed must stay")
		assert.True(t, entry.Repeats)
		assert.Equal(t, target, entry.Record.Active)
		assert.Equal(t, from.Previous, entry.Record.Previous)
	}
}

func TestProbation(t *testing.T) {
	swapped := time.UnixMilli(1e12)
	r := record{Changed: swapped.UnixMilli(), Active: at("b", 1), Previous: new(at("a", 1))}
	assert.True(t, onProbation(r, swapped.Add(59*time.Second)))
	assert.False(t, onProbation(r, swapped.Add(time.Minute)))
	assert.False(t, onProbation(r, swapped.Add(-time.Hour)), "a leader whose clock is behind")
	r.Active.Version = 2
	assert.False(t, onProbation(r, swapped))
	r.Previous = nil
	assert.False(t, onProbation(r, swapped))

	for _, tc := range []struct {
		good, failed, entities int
		want                   string
	}{
		{49, 51, 10, "51 of its first 100 turns failed"},
		{50, 50, 10, ""},
		{0, 99, 99, ""},
		{0, 1000, 9, ""},
	} {
		var hosts [2]tally
		for i := range tc.good { // refused and bad turns are the code's own decisions
			hosts[i%2].count("x", &contract.Result{Turns: []contract.Outcome{{Bad: new("")}}})
		}
		for i := range tc.failed {
			hosts[i%2].count(string(rune('a'+i%tc.entities)), contract.Failure("boom"))
		}
		hosts[0].merge(hosts[1])
		assert.Equal(t, tc.want, hosts[0].failure(), "%+v", tc)
	}
}

// checkOrigin only compares text: nothing is contacted.
func TestCheckOrigin(t *testing.T) {
	file := config.Type{URL: "http://127.0.0.1:9000/v1", Service: config.Service{Allow: []string{"https://Cart.test"}}}
	for url, allowed := range map[string]bool{
		"http://127.0.0.1:9000/v2":       true,
		"https://cart.test:443/a?b":      true,
		"http://127.0.0.1:9001/":         false,
		"http://127.0.0.1:90001/":        false,
		"https://127.0.0.1:9000/":        false,
		"http://cart.test:443/":          false,
		"https://cart.test.other.test/":  false,
		"https://cart.test@other.test/":  false,
		"https://user:secret@cart.test/": false,
		"127.0.0.1:9000":                 false,
	} {
		err := checkOrigin(url, file)
		if assert.Equal(t, allowed, err == nil, url) && err != nil {
			assert.NotContains(t, err.Error(), "secret")
		}
	}
	assert.Error(t, checkOrigin("nonsense", config.Type{}), "a type without url")
}
