package main

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A lost, doubled or unacknowledged add must fail the benchmark.
func TestVerifyCounters(t *testing.T) {
	for _, test := range []struct {
		applied int64
		reply   error
		passes  bool
	}{{1, nil, true}, {0, nil, false}, {2, nil, false}, {1, errors.New("timeout"), false}} {
		values := map[int]int64{}
		r := &runner{first: spread}
		r.add = func(_, counter int) error { values[counter] += test.applied; return test.reply }
		r.read = func(counter int) (int64, error) { return values[counter], nil }
		r.ask(0, spread-1)
		if err := r.verify(); (err == nil) != test.passes {
			t.Errorf("%+v: error %v", test, err)
		}
	}
}

func TestOnlySelectsSidesWithTheirBaseline(t *testing.T) {
	s := &services{options: options{only: regexp.MustCompile("counters: (small|workerd).*64.* 1 entity")}}
	plan, notes := s.plan()
	if len(plan) != 1 || !slices.Equal(plan[0].sides(), []*side{builtIn, smallModule}) {
		t.Fatalf("plan %+v", plan)
	}
	if loads := plan[0].pairs[0].loads; !slices.Equal(loads, counterLoads[1:2]) {
		t.Errorf("loads %v", loads)
	}
	if len(notes) != 1 || !strings.Contains(notes[0], "is left out") {
		t.Errorf("notes %q", notes)
	}
}
