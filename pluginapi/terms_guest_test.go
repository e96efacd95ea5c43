package pluginapi

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
)

// failingTerms is a policy whose terms cannot be stated.
type failingTerms struct{ Strategy }

func (failingTerms) Terms(*Snapshot) (Terms, error) { return Terms{}, errors.New("unreachable") }

func TestStateTerms(t *testing.T) {
	assert.Equal(t, []byte{simpleNull}, stateTerms(struct{ Strategy }{}, nil), "a strategy that is no policy")
	assert.Contains(t, string(stateTerms(failingTerms{}, []byte{0xff})), "input: ", "a policy refuses a bad input")
}
