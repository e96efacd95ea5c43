package deploy

import (
	"context"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/protocol"
)

// leaders answers each commit with its next step, which may also replace the record.
type leaders struct {
	Cluster
	record record
	steps  []commitStep
}

type commitStep struct {
	record record
	err    error
}

func (l *leaders) AskLeader(_ context.Context, method string, _ []byte) ([]byte, error) {
	if method == CallRead {
		return cbor.Marshal(readReply{Record: l.record})
	}
	step := l.steps[0]
	if l.record, l.steps = step.record, l.steps[1:]; step.err != nil {
		return nil, step.err
	}
	return cbor.Marshal(struct{}{})
}

func TestCommitAcrossAChangeOfLeader(t *testing.T) {
	var unknown error = &problem.Error{Kind: problem.UnknownOutcome}
	taken, none := conflict("", "changed meanwhile"), record{}
	entry := &protocol.SetService{Record: record{Seq: 1, Active: at("b", 1), Previous: new(at("a", 1))}}
	ours, other := entry.Record, record{Seq: 1, Active: at("c", 1)}
	ours.Changed = 7
	for name, tc := range map[string]struct {
		steps []commitStep
		want  error
	}{
		"the answer was lost":  {[]commitStep{{ours, unknown}}, nil},
		"the entry was lost":   {[]commitStep{{none, unknown}, {ours, nil}}, nil},
		"it is committed late": {[]commitStep{{none, unknown}, {ours, taken}}, nil},
		"a plain conflict":     {[]commitStep{{other, taken}}, taken},
		"no leader lasts":      {[]commitStep{{none, unknown}, {none, unknown}, {none, unknown}}, unknown},
		"another change":       {[]commitStep{{none, unknown}, {other, taken}, {other, taken}}, unknown},
	} {
		l := &leaders{steps: tc.steps}
		assert.Equal(t, tc.want, New(Config{Cluster: l}).commit(t.Context(), entry), name)
		assert.Empty(t, l.steps, name)
	}
}
