package collection

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/droverhq/drover/internal/datamodel/contract"
)

// A service keeps nothing, so the node sends it the entries that its turns read:
//
//  1. The first call has the entries that Hints predicts.
//  2. If the service needs others, the node adds them and repeats the call. No turn has had an effect yet.
//  3. The node reads ahead in ranges, and sends fewer turns if the needs do not end.
//  4. If all that exceeds a limit, it starts again with the first turn, and with exactly the entries that this asks
//     for. So a turn is refused only for its own reads.

const (
	sharedRoundTrips = 4 // after which each further call has half of the turns
	maxReadAhead     = 1000
	negligibleBytes  = 4 << 10 // of the entries in a request
)

var errTooManyRoundTrips = LimitError(fmt.Sprintf("the turn reads its collections in more than %d round trips: read "+
	"many keys at once (getMany), or a range; if a key is random or from the clock, it differs in each run of the "+
	"handler: use the turn's ID (turnId)", contract.MaxRoundTrips))

// Caller makes one call of a service.
type Caller func(*contract.Entity) (*contract.Result, error)

// Call runs the first turns of an entity, and returns a result without Need. Without hints, nothing is read in
// advance. A LimitError concerns the first turn. Any other error is that of the store or of call.
func Call(s *Store, hints *Hints, e contract.Entity, call Caller) (*contract.Result, error) {
	v := NewView(s)
	result, err := exchange(v, hints, e, call)
	// The entries of hints and of other turns may have used up a module's fuel, or the size of a request.
	failed := err == nil && result.Turns[0].Failed != nil && v.bytes > negligibleBytes
	if (failed || IsLimit(err)) && (hints != nil || len(e.Turns) > 1) {
		e.Turns = e.Turns[:1]
		return exchange(NewView(s), nil, e, call)
	}
	return result, err
}

func exchange(v *View, hints *Hints, e contract.Entity, call Caller) (*contract.Result, error) {
	if err := v.supply(hints.predict(e.Turns), 0); err != nil {
		return nil, err
	}
	for trips := 0; ; trips++ {
		e.Collections = v.forRequest()
		result, err := call(new(e))
		switch {
		case err != nil || result.Need == nil:
			return result, err
		case trips == contract.MaxRoundTrips:
			return nil, errTooManyRoundTrips
		case trips >= sharedRoundTrips:
			e.Turns = e.Turns[:(len(e.Turns)+1)/2]
		}
		ahead, fetched := 0, v.reads+v.ranges
		if hints != nil {
			ahead = min(trips*trips*len(e.Turns), maxReadAhead)
		}
		if hints != nil && trips < sharedRoundTrips {
			hints.learn(e.Turns, result.Need)
		}
		if err := v.supply(result.Need, ahead); err != nil {
			return nil, err
		}
		if v.reads+v.ranges == fetched {
			return contract.Failure(`the "need" of the service names only entries that its request has`), nil
		}
	}
}

// supply fetches what the view lacks of some needs, with one read for all keys of a collection.
func (v *View) supply(needs []contract.Need, ahead int) error {
	keys := map[string][]string{}
	for _, n := range needs {
		if n.Keys != nil {
			keys[n.Collection] = append(keys[n.Collection], n.Keys...)
			continue
		}
		n.Limit += ahead
		if _, err := v.Range(n); err != nil {
			return err
		}
	}
	for _, size := range v.store.Catalog.Sizes {
		if wanted := keys[size.Name]; wanted != nil {
			if _, err := v.Get(size.Name, wanted); err != nil {
				return err
			}
		}
	}
	return nil
}

// forRequest returns a copy of what was fetched.
func (v *View) forRequest() map[string]*contract.Collection {
	all := make(map[string]*contract.Collection, len(v.store.Catalog.Sizes))
	for _, size := range v.store.Catalog.Sizes {
		p := cmp.Or(v.collections[size.Name], &partial{})
		c := &contract.Collection{Count: size.Count, Ranges: slices.Clone(p.ranges)}
		for _, key := range slices.Sorted(maps.Keys(p.stored)) {
			if value := p.stored[key]; value != nil {
				c.Entries = append(c.Entries, contract.Item{Key: key, Value: value})
			} else {
				c.Absent = append(c.Absent, key)
			}
		}
		all[size.Name] = c
	}
	return all
}
