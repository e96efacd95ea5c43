package coordinator

import (
	"cmp"
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// stray is the best copy outside the set that a member has told of.
type stray struct {
	protocol.Stray
	store sharding.Incarnation
	heard sharding.Instant
}

func (m *Machine) straysTold(from sharding.Member, msg *protocol.Strays) {
	t := m.state.Type(msg.Type)
	if t == nil {
		return
	}
	strays := m.run(t).copying.strays
	for _, c := range msg.Copies {
		i := uint32(c.Shard)
		best, known := m.stray(t, i)
		if t.Copies(i) != nil &&
			(!known || cmp.Or(cmp.Compare(c.Under, best.Under), cmp.Compare(c.At, best.At)) >= 0) {
			strays[i] = stray{c, m.state.StoreAt(m.state.SlotOf(from)), m.at}
		}
	}
}

// stray gives that of a waiting shard, if its node still tells of it.
func (m *Machine) stray(t *metadata.Type, i uint32) (stray, bool) {
	c, known := m.run(t).copying.strays[i]
	return c, known && c.Epoch == t.Epoch(i) && m.at < c.heard.Add(offerFor)
}

// recoveryReplicas gives the strays of the shards that wait for a store.
func (m *Machine) recoveryReplicas(at uint32) (successors []protocol.Heir) {
	for _, t := range m.state.AllTypes() {
		for _, i := range sortedKeys(m.run(t).copying.strays) {
			if c, there := m.stray(t, i); there && t.StoreOf(i) == at && len(t.Copies(i).Set) == 1 {
				replica := protocol.ShardStore{Shard: c.Shard, Epoch: c.Epoch, Store: c.store}
				successors = append(successors, protocol.Heir{Type: t.Name(), Copy: replica})
			}
		}
	}
	return successors
}

// recover gives up the store that a shard waits for.
func (m *Machine) recover(q RecoverShard) (*protocol.Entry, Result) {
	t, r := findShard(m.state, q.Type, q.Shard)
	if t == nil {
		return nil, r
	}
	at := t.StoreOf(uint32(q.Shard))
	if at == 0 || t.State(uint32(q.Shard)) != protocol.Unassigned {
		return nil, refuse(
			CodeConflict,
			"shard %d of %s waits for no state: there is nothing to give up",
			q.Shard,
			q.Type,
		)
	}
	if r := m.state.CheckStoreAbsent(at); r.Code != "" {
		return nil, r
	}
	body := &protocol.GiveUpStore{Store: m.state.Store(at).ID}
	if o := m.offers[body.Store]; o.holds(m.at) {
		body.Keep = &o.count
	} else if m.at <= m.leases.Floor() {
		return nil, refuse(CodeConflict, "this coordinator has just begun to lead, and waits to hear which disks are "+
			"there: try again in %s", m.leases.Floor().Sub(m.at).Round(time.Second)+time.Second)
	} else {
		body.Heirs = m.recoveryReplicas(at)
	}
	return &protocol.Entry{Kind: protocol.KindGiveUpStore, GiveUpStore: body}, Result{}
}

func (m *Machine) tellGivenUp(g *protocol.GiveUpStore, shards int) {
	node := m.state.NodeOfStore(g.Store)
	text := fmt.Sprintf("an operator has accepted the loss of the data on node %s: the state of %s", node,
		count(shards, "shard"))
	if g.Keep != nil {
		text = fmt.Sprintf("an operator has accepted the loss of recent writes on node %s: its shards "+
			"continue from the %s that it has", node, count(int(g.Keep.Records), "record"))
	}
	if len(g.Heirs) > 0 {
		text += fmt.Sprintf("; %d of them continue from older replicas, without what was written since", len(g.Heirs))
	}
	m.note(Note{Kind: NoteStoreGivenUp, Level: Warn, Node: node, Count: shards, Text: text})
}
