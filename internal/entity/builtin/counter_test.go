package builtin

import (
	"math"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/durable/durabletest"
)

// A counter answers {"add":n} and {"get":true} with {"value":int64}, and an overflow with an error.
func TestCounter(t *testing.T) {
	s := durabletest.New(t, counter())
	most := strconv.Itoa(math.MaxInt64)
	for _, step := range []struct{ message, want string }{
		{`{"get":true}`, `{"value":0}`},
		{`{"add":2}`, `{"value":2}`},
		{`{"add":0}`, `{"value":2}`},
		{`{"add":-5,"get":false}`, `{"value":-3}`},
		{`{"add":` + most + `}`, `{"value":9223372036854775804}`},
		{`{"add":3}`, `{"value":` + most + `}`},
		{`{"add":1}`, errOverflow.Text},
		{`{"get":true}`, `{"value":` + most + `}`},
	} {
		assert.Equal(t, step.want, speak(t, s, Counter, step.message), step.message)
		s.Restart()
	}
	for message, why := range map[string]string{
		`{}`:                   `want one command, {"NAME":MESSAGE}, and there are 0`,
		`{"add":1,"get":true}`: `and there are 2`,
		`{"add":"1"}`:          "want a whole number of 64 bits",
		`{"sub":1}`:            `the kind counter has no command "sub": it has add, get`,
		`[]`:                   `want a command, {"NAME":MESSAGE}`,
	} {
		assert.Contains(t, speak(t, s, Counter, message), why, message)
	}
}
