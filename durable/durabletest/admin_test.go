package durabletest_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable/durabletest"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

func admin(t *testing.T, s *durabletest.System, id string, r keeper.Request) (report keeper.Report) {
	t.Helper()
	reply, err := s.AskEntity(t.Context(), "office", id, r.Payload())
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(reply[1:], &report))
	return report
}

func TestInspectRetryAndSkip(t *testing.T) {
	p := &post{fail: failsAt("bad", "bell", "printer")}
	s := durabletest.New(t, p.kind())
	assert.False(t, admin(t, s, "a", keeper.Request{Op: keeper.Inspect}).Exists)
	assert.Zero(t, s.Rows("office", "a"), "inspect writes nothing")
	do(t, s, postTo, "a", letters{"b", []string{"good", "bad", "next"}})
	do(t, s, setBell, "a", s.Now())
	do(t, s, printOut, "a", "y")
	s.Advance(time.Second)

	r := admin(t, s, "a", keeper.Request{Op: keeper.Inspect})
	assert.JSONEq(t, `{"Got":null,"Answers":["good"],"Rung":0}`, string(r.State))
	var rows [][4]string
	for _, w := range r.Work {
		rows = append(rows, [4]string{w.Kind, w.Message, w.Status, w.Error})
	}
	require.Equal(t, [][4]string{
		{"send", `"bad"`, "parked", "no bad"},
		{"alarm", "null", "parked", "no bell"},
		{"effect", `"y"`, "parked", "no printer"},
		{"send", `"next"`, "waiting", ""},
	}, rows)
	assert.Len(t, admin(t, s, "a", keeper.Request{Op: keeper.Stuck}).Work, 3)

	before := p.runs["printer"]
	admin(t, s, "a", keeper.Request{Op: keeper.Retry})
	assert.Equal(t, before+1, p.runs["printer"])

	for _, w := range r.Work[:3] {
		admin(t, s, "a", keeper.Request{Op: keeper.Skip, Work: w.Number})
	}
	s.Restart()
	s.Settle()
	assert.Equal(t, []string{"good", "next"}, officeOf(s, "b").Got)
	answers := []string{"good", "refused: skipped", "next", "refused: skipped"}
	assert.Equal(t, office{Answers: answers}, officeOf(s, "a"))
	assert.Zero(t, admin(t, s, "a", keeper.Request{Op: keeper.Inspect}).Open)

	_, err := s.AskEntity(t.Context(), "office", "a", keeper.Request{Op: keeper.Skip, Work: 2}.Payload())
	assert.ErrorContains(t, err, "no work with the number 2")
}

// A Send that its receiver has applied is not refused by a skip: the sender gets the real answer.
func TestSkipOfAnAppliedSend(t *testing.T) {
	p := &post{fail: failsAt("x")}
	s := durabletest.New(t, p.kind())
	do(t, s, postTo, "a", letters{"b", []string{"x"}})
	unanswered := s.AllRows("office", "a")
	p.fail = nil
	s.Settle()
	s.Write("office", "a", append(unanswered, sharding.Row{Key: []byte("s")})...)

	admin(t, s, "a", keeper.Request{Op: keeper.Skip, Work: 1})
	assert.Equal(t, []string{"x"}, officeOf(s, "a").Answers)
	assert.Equal(t, []string{"x"}, officeOf(s, "b").Got)
}

// An entity that cannot be read can be inspected and deleted. Sends to it wait meanwhile, and can be skipped by force.
func TestUnreadableEntity(t *testing.T) {
	for name, row := range map[string]sharding.Row{
		"state":       {Key: []byte("s"), Value: []byte("\x01\xa1\x63Got\x07")},
		"meta":        {Key: []byte("m"), Value: []byte("\xff")},
		"unknown row": {Key: []byte("z"), Value: []byte{}},
	} {
		t.Run(name, func(t *testing.T) {
			s := durabletest.New(t, (&post{}).kind())
			do(t, s, letter, "b", "before")
			s.Write("office", "b", row)
			do(t, s, postTo, "a", letters{"b", []string{"1", "2"}})
			s.Advance(time.Minute)
			assert.Contains(t, admin(t, s, "a", keeper.Request{Op: keeper.Stuck}).LastError, "cannot be read")
			r := admin(t, s, "b", keeper.Request{Op: keeper.Inspect})
			assert.NotEmpty(t, r.Unreadable)
			assert.Contains(t, r.StateText, `"Got"`)

			admin(t, s, "a", keeper.Request{Op: keeper.Skip, Work: 1, Force: true})
			assert.False(t, admin(t, s, "b", keeper.Request{Op: keeper.Delete}).Exists)
			s.Restart()
			s.Settle()
			assert.Equal(t, []string{"2"}, officeOf(s, "b").Got)
			assert.Equal(t, []string{"refused: skipped", "2"}, officeOf(s, "a").Answers)
		})
	}
}

// A skip that is meant for a Send, and comes after the answer, does not discard it.
func TestLateSkipOfAnAnsweredSend(t *testing.T) {
	s := durabletest.New(t, (&post{fail: failsAt("receipt")}).kind())
	do(t, s, postTo, "a", letters{"b", []string{"x"}})
	for _, r := range []keeper.Request{{Force: true}, {Unanswered: true}} {
		r.Op, r.Work = keeper.Skip, 1
		_, err := s.AskEntity(t.Context(), "office", "a", r.Payload())
		assert.ErrorContains(t, err, "has been answered meanwhile")
		assert.Equal(t, 1, admin(t, s, "a", keeper.Request{Op: keeper.Inspect}).Open)
	}
}

func TestWorkOfADamagedEntityIsStuck(t *testing.T) {
	s := durabletest.New(t, (&post{}).kind())
	do(t, s, setBell, "a", s.Now().Add(time.Hour))
	s.Write("office", "a", sharding.Row{Key: []byte("z"), Value: []byte{}})
	r := admin(t, s, "a", keeper.Request{Op: keeper.Stuck})
	assert.Equal(t, [2]int{1, 1}, [2]int{r.Stuck, len(r.Work)})
}
