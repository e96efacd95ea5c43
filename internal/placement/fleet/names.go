package fleet

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

// descriptionOverhead is what a description needs besides its name and data.
const descriptionOverhead = 32

// Grow must follow each entry that adds numbers to a named type.
func (f *Fleet) Grow() {
	s, n := &f.shards, f.t.NumShards()
	s.since, s.queued, s.told = metadata.Grown(s.since, n), metadata.Grown(s.queued, n), metadata.Grown(s.told, n)
	s.listed, s.restarts = metadata.Grown(s.listed, n), metadata.Grown(s.restarts, n)
	s.deaths, s.items, s.stopAt = metadata.Grown(s.deaths, n), metadata.Grown(s.items, n), metadata.Grown(s.stopAt, n)
	s.ranAt, s.downSince = metadata.Grown(s.ranAt, n), metadata.Grown(s.downSince, n)
	for name, levels := range s.metrics { // unordered: each is changed alone
		s.metrics[name] = metadata.Grown(levels, n)
	}
}

// Label is that of a shard before its last change, until ShardChanged. That may have vacated its number.
func (f *Fleet) Label(i uint32) string {
	if f.t.Named() && f.shards.items[i] != nil {
		return strconv.Quote(f.shards.items[i].Name)
	}
	return f.t.Label(i)
}

// followItem forgets what was known of a number's last name. New data may be the repair of a bad shard, so it ends the
// backoff, and its load is measured anew. A quarantine still needs its trial.
func (f *Fleet) followItem(i uint32) {
	old, it := f.shards.items[i], f.t.Item(i)
	f.shards.items[i] = it
	switch {
	case old == it || old == nil:
	case it == nil || it.Deleted || it.Name != old.Name:
		delete(f.shards.failures, i)
		f.shards.ranAt[i] = 0
		f.shards.setDeaths(i, nil)
		f.ForgetLoad(i)
		f.loads.ForgetMetrics(f.t, i)
	case !bytes.Equal(it.Data, old.Data):
		delete(f.shards.failures, i)
		f.shards.ranAt[i] = 0
		f.ForgetLoad(i)
		f.loads.ForgetMetrics(f.t, i)
		if d := f.shards.deaths[i]; d != nil {
			d.delay = 0
		}
	}
}

// HasRunFor reports whether a shard has run for some time, since it last failed or got its data.
func (f *Fleet) HasRunFor(now sharding.Instant, i uint32, d time.Duration) bool {
	return now.Sub(cmp.Or(f.shards.ranAt[i], now)) > d
}

// blamesWorker reports whether a shard's failure counts against its worker. It does not if the shard has lately failed
// on another one. A name that has yet to run for failureWindow may have bad data, so its first failure counts only
// against a worker that serves nothing, and its further ones against none.
func (f *Fleet) blamesWorker(now sharding.Instant, s *session, i uint32, next failure) bool {
	return len(next.all) == 1 &&
		(!f.t.Named() || f.HasRunFor(now, i, failureWindow) || next.count == 1 && !s.health.serves)
}

// Describe adds the names and data of the grants that a call has not listed to its reply, within a budget of bytes. It
// returns how many it has used. A worker that lacks some calls again.
func (f *Fleet) Describe(c *workerapi.Call, r *workerapi.Reply, budget int) (used int) {
	if !r.Named || r.Digest != "" {
		return 0
	}
	mark := func(as listing) {
		for _, grants := range [...][]workerapi.Grant{c.Running, c.Busy, c.Failed, c.Preparing, c.Prepared} {
			for _, g := range grants {
				if f.t.Owns(g.Shard(), g.Epoch()) {
					f.shards.listed[g.Shard()] = as
				}
			}
		}
	}
	mark(busy)
	defer mark(unlisted)
	for _, g := range slices.Concat(r.Run, r.Prepare) {
		it := f.t.Item(g.Shard())
		if f.shards.listed[g.Shard()] != unlisted || it == nil { // only a mutation grants a vacant number
			continue
		}
		size := len(it.Name) + len(it.Data) + descriptionOverhead
		if used+size > min(budget, workerapi.MaxDescriptions) {
			break
		}
		used, r.Names = used+size, append(r.Names, workerapi.Description{Grant: g, Name: it.Name, Data: it.Data})
	}
	return used
}
