package config

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// A new key must not come to depend on the leader or the owner unnoticed.
func TestEveryKeyIsClassified(t *testing.T) {
	// The cluster stores these, and refuses or reports a file that differs.
	stored := strings.Fields(`sharding.lease_ttl type.name type.shards type.key_separator type.persistence
		type.strategy type.config type.fuel type.budget type.memory type.min_replicas type.require type.prefer
		type.colocate_with type.indexes type.feeds type.max_failures type.moves_per_pass type.allow_findings`)
	// These describe a node's own resources, paths and addresses.
	localTables := strings.Fields(`tags gossip transport tls http postgres router routee log telemetry`)
	local := strings.Fields(`raft.bootstrap_expect raft.heartbeat_timeout sharding.buffer_messages
		sharding.buffer_bytes migration.max_at_once migration.pause_latency migration.pause_cpu
		migration.pause_disk_queue migration.pause_log migration.catch_up_log migration.scrub_interval backup.endpoint
		type.backup.endpoint type.url type.max_entities type.service.module type.service.secret_file
		type.service.allow type.service.ca type.service.insecure type.service.calls type.service.effects
		type.proxy.listen type.proxy.health type.proxy.max_connections type.proxy.idle_timeout
		type.proxy.health_timeout type.proxy.retry_get type.proxy.server_forgets type.load.url type.load.metrics`)
	var all []string
	for _, table := range tables {
		for _, k := range table.keys {
			if table.name != "" && !slices.Contains(localTables, table.name) {
				all = append(all, table.name+"."+k.name)
			}
		}
	}
	assert.ElementsMatch(t, all, slices.Concat(leaderKeys, ownerKeys, stored, local))
}

func TestSharedKeysAreThoseThatANodeApplies(t *testing.T) {
	c := Default()
	c.Types = []Type{DefaultType()}
	c.Types[0].Name = "cart"
	assert.Contains(t, Shared(c, true), "backup.to")
	assert.NotContains(t, Shared(c, false), "backup.to")
	assert.Contains(t, Shared(c, false), "type.cart.history")
	assert.NotContains(t, Shared(c, true), "type.cart.on_finding", "the default yields to any value")
	c.Types[0].OnFinding = "warn"
	c.Types[0].Role, c.Backup.To = "other", "s3://bucket/"
	assert.NotContains(t, Shared(c, true), "type.cart.history")
	assert.Equal(t, "warn", Shared(c, false)["type.cart.on_finding"].Value)
	assert.Equal(t, "s3://bucket", Shared(c, false)["backup.to"].Value)
	assert.Equal(t, KeyFingerprints([]string{"a", "b"}), KeyFingerprints([]string{"b", "a ", "a"}))
}
