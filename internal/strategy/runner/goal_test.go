package runner

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/simulator/judge"
)

func TestGoalIsThatOfTheWorstClass(t *testing.T) {
	s := New(Config{})
	ask := coordinator.AskStrategy{Type: "t", Term: 1, Class: "zone=eu", Classes: []string{"", "zone=eu"}}
	s.goalStateOf(&ask).report = &judge.Report{Distance: 0.5, Unplaceable: 1}
	ask.Class = ""
	s.goalStateOf(&ask).report = &judge.Report{Distance: 0.1, Unplaceable: 2}
	report, _ := s.Goal("t", 1)
	assert.Equal(t, &judge.Report{Distance: 0.5, Unplaceable: 3, Class: "zone=eu"}, report)

	ask.Classes = ask.Classes[:1]
	s.goalStateOf(&ask)
	report, _ = s.Goal("t", 1)
	assert.Equal(t, &judge.Report{Distance: 0.1, Unplaceable: 2}, report, "a class without names is forgotten")
}
