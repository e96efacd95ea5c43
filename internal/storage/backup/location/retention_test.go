//go:build unix

package location

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

// modelCluster is a cluster or a copy of it. history is the obvious form of its lineage.
type modelCluster struct {
	lineage  protocol.BackupLineage
	timeline uint32
	history  []string
}

// model is a location that copies of one cluster share.
type model struct {
	backups []Entry
	heads   map[string]modelCluster
}

func (m *model) source() Source {
	return Source{
		Path:    func(name string) string { return name },
		Lineage: func(e Entry) (protocol.BackupLineage, error) { return m.heads[e.Name].lineage, nil },
	}
}

func (m *model) take(c *modelCluster, e Entry) {
	c.lineage = c.lineage.Next(c.timeline)
	e.Cluster, e.Number, e.Timeline, e.Bytes = clusterA, c.lineage.Last, c.timeline, 1
	e.Name = e.name()
	c.history = append(slices.Clip(c.history), e.Name)
	m.heads[e.Name], m.backups = *c, append(m.backups, e)
	slices.SortFunc(m.backups, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
}

// tips returns the backups that are in the history of no other.
func (m *model) tips() (tips []Entry) {
	for _, e := range m.backups {
		follows := func(o Entry) bool { return o != e && slices.Contains(m.heads[o.Name].history, e.Name) }
		if !slices.ContainsFunc(m.backups, follows) {
			tips = append(tips, e)
		}
	}
	return tips
}

func (m *model) cleanUp(t *testing.T, c *modelCluster, r Retention, now time.Time) {
	all, own := OfCluster(m.backups, clusterA), BranchOf(&c.lineage)
	others, err := Branches(all, m.source(), own)
	require.NoError(t, err)
	expired := r.Expired(all, own, others, now)
	var newer []Entry
	for _, e := range slices.Backward(all) {
		mine := !e.Manual && slices.Contains(c.history, e.Name)
		shared := slices.ContainsFunc(all, func(o Entry) bool {
			return !slices.Contains(c.history, o.Name) && slices.Contains(m.heads[o.Name].history, e.Name)
		})
		asGood := 0
		for _, o := range newer {
			if e.Empty || !o.Empty && (e.Incomplete || !o.Incomplete) {
				asGood++
			}
		}
		want := mine && !shared && asGood >= 3 && now.Sub(e.Began) >= r.Keep
		require.Equal(t, want, slices.Contains(expired, e), e.Name)
		if mine {
			newer = append(newer, e)
		}
	}
	m.backups = slices.DeleteFunc(m.backups, func(e Entry) bool { return slices.Contains(expired, e) })
}

// With restarts, copies, failures and clock steps, retention and choice agree with a model that knows each history.
func TestRetentionAndChoice(t *testing.T) {
	r := Retention{Every: time.Hour, Keep: 5 * time.Hour}
	for seed := range uint64(100) {
		rng, now := rand.New(rand.NewPCG(seed, 0)), at(0)
		m, clusters := &model{heads: map[string]modelCluster{}}, []*modelCluster{{timeline: 1}}
		for step := range uint32(60) {
			c := clusters[rng.IntN(len(clusters))]
			now = now.Add(time.Hour + time.Millisecond)
			switch n := rng.IntN(60); {
			case n == 0:
				clusters = append(clusters, &modelCluster{c.lineage, step + 2, c.history})
			case n < 8:
				c.timeline = step + 2
			case n < 12:
				now = now.Add(time.Duration(rng.IntN(400)-200) * time.Hour)
			case n < 20: // it fails, or goes elsewhere
				c.lineage = c.lineage.Next(c.timeline)
			default:
				m.take(c, Entry{Began: now, Manual: n%9 == 0, Empty: n%4 == 0, Incomplete: n%5 == 0})
			}
			m.cleanUp(t, c, r, now)
			chosen, _, err := Choose(m.backups, "", now, m.source())
			if tips := m.tips(); len(tips) == 1 {
				require.NoError(t, err, seed)
				require.Equal(t, tips[0], chosen, seed)
				parsed, _ := parseName(chosen.Name)
				parsed.Bytes = chosen.Bytes
				require.Equal(t, chosen, parsed)
			} else {
				require.Error(t, err, seed)
			}
		}
	}
}

// Backups of older releases are ancestors if they precede the numbering, and otherwise a branch.
func TestBackupsWithoutNumbers(t *testing.T) {
	m := &model{heads: map[string]modelCluster{}}
	add := func(hour int) {
		e, _ := parseName(Name(at(hour), clusterA))
		e.Bytes = 1
		m.backups = append(m.backups, e)
	}
	for hour := range 5 {
		add(hour)
	}
	r := Retention{Every: time.Hour, Keep: 24 * time.Hour}
	assert.Equal(t, m.backups[:2], r.Expired(m.backups, BranchOf(nil), nil, at(999)))

	m.take(&modelCluster{lineage: protocol.BackupLineage{Since: at(5).UnixMilli()}, timeline: 1}, Entry{Began: at(6)})
	chosen, _, err := Choose(m.backups, "", at(9), m.source())
	require.NoError(t, err)
	assert.EqualValues(t, 1, chosen.Number)
	add(7)
	_, _, err = Choose(m.backups, "", at(9), m.source())
	assert.Error(t, err)
}
