package listing

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/entity"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// splitting is a cluster that takes steps of a reshard from 3 to 48 shards before each call.
type splitting struct {
	Plane
	persistence string
	separator   string

	mu       sync.Mutex
	random   *rand.Rand
	count    uint32
	states   map[sharding.ShardID]protocol.SplitState // of the children of the last doubling
	entities map[sharding.ShardID][]string            // sorted
}

func (s *splitting) step() {
	for s.random.IntN(3) > 0 {
		c := layout.Child{ID: sharding.ShardID(s.count/2 + s.random.Uint32N(s.count-s.count/2)), Count: s.count}
		c.KeySeparator = s.separator
		switch state, open := s.states[c.ID]; {
		case len(s.states) == 0 && s.count < 48:
			for id := range s.count {
				s.states[sharding.ShardID(s.count+id)] = protocol.SplitFilling
			}
			s.count *= 2
		case !open:
		case state == protocol.SplitFilling:
			s.entities[c.ID] = slices.DeleteFunc(slices.Clone(s.entities[c.Parent()]), func(id string) bool {
				return !c.Takes(id)
			})
			s.states[c.ID] = protocol.SplitSwitched
		default:
			s.entities[c.Parent()] = slices.DeleteFunc(s.entities[c.Parent()], c.Takes)
			delete(s.states, c.ID)
		}
	}
}

func (s *splitting) Restoring() (none protocol.Restore)   { return none }
func (s *splitting) Persistence(sharding.TypeName) string { return s.persistence }

func (s *splitting) Members() []protocol.MemberRecord {
	return []protocol.MemberRecord{{Member: sharding.Member{Node: "a"}, Hosts: []sharding.TypeName{"t"}}}
}

func (s *splitting) Layout(sharding.TypeName) *layout.Layout {
	return layout.NewLayout(3, s.count, s.separator,
		func(id sharding.ShardID) bool { return s.states[id] == protocol.SplitFilling })
}

func (s *splitting) Shard(_ sharding.TypeName, id sharding.ShardID) (protocol.ShardRecord, bool) {
	return protocol.ShardRecord{Shard: id, Owner: sharding.Member{Node: sharding.NodeID('a' + rune(id%2))}}, true
}

func (s *splitting) locate(_ context.Context, w window) (locations, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.step()
	return locate(s, w)
}

func (s *splitting) read(ctx context.Context, _ sharding.Member, r request) (part, error) {
	return read(ctx, s, r)
}

func (s *splitting) List(_ context.Context, q journal.Listing, shared bool) (out []entity.Stored, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.step()
	for shard := q.First; shard == q.First || shared && shard <= q.Last; shard++ {
		for _, id := range s.entities[shard] {
			if id >= q.From(shard) && strings.HasPrefix(id, q.Prefix) && len(out) < q.Limit {
				out = append(out, entity.Stored{Shard: shard, ID: id, HasState: true})
			}
		}
	}
	return out, nil
}

func TestEachEntityIsListedOnceDuringAReshard(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	synctest.Test(t, func(t *testing.T) {
		for seed := range uint64(200) {
			s := &splitting{
				persistence: []string{protocol.PersistEmbedded, "postgres"}[seed%2], count: 3,
				random: rand.New(rand.NewPCG(seed, 0)), states: map[sharding.ShardID]protocol.SplitState{},
				entities: map[sharding.ShardID][]string{},
			}
			prefix := ""
			if seed%7 < 4 {
				s.separator, prefix = ":", []string{"", "0", "00:", "01:2"}[seed%7]
			}
			var want, got []string
			for i := range []int{10, 1000, 300}[seed%3] {
				id := fmt.Sprintf("%02d:%02d", i/40, i%40)
				shard := sharding.ShardOfEntity(id, s.separator, 3)
				if s.entities[shard] = append(s.entities[shard], id); strings.HasPrefix(id, prefix) {
					want = append(want, id)
				}
			}
			for range seed % 5 * 10 { // some lists begin in the middle
				s.step()
			}
			for q := (Query{Type: "t", Prefix: prefix, Limit: 1 + s.random.IntN(150>>len(prefix))}); ; {
				page, err := readPage(t.Context(), s, q)
				require.NoError(t, err)
				if got = append(got, page.IDs...); page.Next == nil {
					break
				}
				q.After, err = ParseCursor(page.Next.String())
				require.NoError(t, err)
			}
			slices.Sort(got)
			require.Equal(t, want, got, "seed %d", seed)
		}
	})
}

// The list began when every child had switched, and one switch has been undone since.
func TestListWaitsForARepeatedSplit(t *testing.T) {
	s := &splitting{count: 6, states: map[sharding.ShardID]protocol.SplitState{4: protocol.SplitFilling}}
	_, err := locate(s, window{Type: "t", Count: 6})
	var p *problem.Error
	require.ErrorAs(t, err, &p)
	require.Equal(t, problem.Unavailable, p.Kind)
}

func TestAPrefixWithAKeyReadsOneShard(t *testing.T) {
	s := &splitting{persistence: protocol.PersistEmbedded, separator: ":", count: 48}
	where, err := locate(s, window{Type: "t", Size: 1, Begins: true, Prefix: "ada:1"})
	require.NoError(t, err)
	require.Len(t, where.Sources, 1)
	require.Equal(t, []sharding.ShardID{sharding.ShardOf("ada", 48)}, where.Sources[0].Shards)
	require.EqualValues(t, 48, where.End)
}
