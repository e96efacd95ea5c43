package deploy

import (
	"context"
	"encoding/json"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/sharding"
)

// A relay must tell null from absent, and an empty text from none.
func TestRelayEncodingLosesNothing(t *testing.T) {
	type exchange struct {
		Entity contract.Entity
		Result contract.Result
	}
	want := exchange{
		contract.Entity{ID: "\xff", State: json.RawMessage(`{"a": "<"}`), Collections: map[string]*contract.Collection{
			"c": {Entries: []contract.Item{{Key: "k", Value: json.RawMessage("1")}}, Ranges: []contract.KeyRange{{}}},
		}},
		contract.Result{
			Need: []contract.Need{{Collection: "c", KeyRange: contract.KeyRange{From: "a"}, Limit: 1}},
			Turns: []contract.Outcome{{Failed: new("")}, {
				Reply: json.RawMessage("null"), Alarms: map[string]*contract.Alarm{"cancelled": nil},
				Writes: []contract.Write{{Key: "deleted"}, {Key: "null", Value: json.RawMessage("null")}},
			}},
		},
	}
	body, err := relayEncoding.Marshal(want)
	require.NoError(t, err)
	var got exchange
	require.NoError(t, relayDecoding.Unmarshal(body, &got))
	assert.Equal(t, want, got)
}

// silentPeers notes each relayed call, and fails it after two seconds.
type silentPeers struct {
	Cluster
	bodies [][]byte
}

func (p *silentPeers) AskMember(ctx context.Context, _ sharding.Member, _ string, body []byte) ([]byte, error) {
	p.bodies = append(p.bodies, body)
	return nil, errors.Join(wait.For(ctx, 2*time.Second), errors.New("no answer"))
}

func TestRelayKeepsTheDeadline(t *testing.T) {
	withHost(t, "two peers", func(t *testing.T, s *surroundings) {
		peers := &silentPeers{}
		m := New(Config{Cluster: peers, Logger: s.host.log})
		defer m.Close()
		h := &Host{m: m, name: "cart", file: s.host.file, batcher: s.host.batcher, log: s.host.log}
		h.peers.at, h.peers.peers = time.Now(), []peer{{version: 2}, {version: 2}}
		e := contract.Entity{
			ID: "x", Version: 2, Turns: []contract.Turn{{Command: "who"}},
			StartBy: time.Now().Add(time.Second), Unproven: true, CallTurns: 3, Background: true,
		}
		_, err := h.relay(t.Context(), &e)
		assert.EqualError(t, err, admission.ErrExpired.Error())
		require.Len(t, peers.bodies, 1, "no peer is asked after the deadline")

		var r relayRequest
		require.NoError(t, relayDecoding.Unmarshal(peers.bodies[0], &r))
		e.StartBy = time.Now().Add(time.Second)
		assert.Equal(t, &e, r.entity(), "the peer has the time that was left, on its own clock")

		for range maxRelays {
			m.relays <- struct{}{}
		}
		h.peers.at = time.Now()
		_, err = h.relay(t.Context(), &e)
		assert.EqualError(t, err, admission.ErrExpired.Error())
		assert.Zero(t, time.Until(e.StartBy), "the wait for a free call ends at the deadline")
	})
}
