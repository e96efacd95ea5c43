package admin

import (
	"context"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/sharding"
)

const callDeadLetters = "dead-letters/1" // nothing → spec.AllDeadLettersView of one node

const (
	maxMergedLetters = 50
	lettersRecentFor = 15 * time.Minute
)

// deadLetterAPI collects the dead letters of all nodes.
type deadLetterAPI struct {
	fanOut
	local Entities
	now   func() time.Time
}

func newDeadLetterAPI(c Config) *deadLetterAPI {
	a := &deadLetterAPI{fanOut: newFanOut(c), local: c.Entities, now: c.Now}
	c.Mux.Handle(callDeadLetters, a.serve)
	return a
}

func (a *deadLetterAPI) register(s *httpapi.Server) {
	httpapi.Handle(s, spec.AllDeadLetters, httpapi.NoRequest(a.all))
}

func (a *deadLetterAPI) all(ctx context.Context) (v spec.AllDeadLettersView, _ error) {
	replies, silent := queryNodes[spec.AllDeadLettersView](ctx, a.fanOut, callDeadLetters)
	for _, r := range replies {
		v.Total, v.Recent, v.Letters = v.Total+r.Total, v.Recent+r.Recent, append(v.Letters, r.Letters...)
	}
	sortDescending(v.Letters, func(l spec.NodeLetterView) int64 {
		at, _ := time.Parse(time.RFC3339Nano, l.Time) // letterView has written it
		return at.UnixNano()
	})
	v.Letters, v.Silent = v.Letters[:min(len(v.Letters), maxMergedLetters)], silent
	return v, nil
}

func (a *deadLetterAPI) serve(context.Context, transport.Peer, []byte) ([]byte, error) {
	list, total := a.local.DeadLetters().List()
	v := spec.AllDeadLettersView{Total: total}
	for _, l := range slices.Backward(list) {
		if a.now().Sub(l.At) < lettersRecentFor {
			v.Recent++
		}
		if len(v.Letters) < maxMergedLetters {
			v.Letters = append(v.Letters, spec.NodeLetterView{Node: a.self.Node, DeadLetterView: letterView(l)})
		}
	}
	return cbor.Marshal(v)
}

// letterView replaces the bytes that are not UTF-8, as JSON would. A CBOR text must not have them.
func letterView(l dataplane.DeadLetter) spec.DeadLetterView {
	text := func(s string) string { return string([]rune(s)) }
	v := spec.DeadLetterView{
		Time: l.At.UTC().Format(time.RFC3339Nano), Type: sharding.TypeName(text(string(l.Type))),
		Entity: text(l.Entity), Path: text(l.Path), From: l.Sender.Node, Reason: text(l.Reason), Bytes: l.Bytes,
	}
	if l.Path == "" {
		v.Shard = &l.Shard
	}
	if v.Entity != l.Entity {
		v.EscapedID = spec.NameOf(l.Type, l.Entity).EscapedID
	}
	return v
}
