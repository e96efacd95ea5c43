#!/bin/sh
# long.sh [SUITE...] runs suites of long tests with real processes, or lists them. `make long SUITE=NAME` calls it.
#
# In the table, a line that begins with a name starts a suite and describes it. Each indented line below it is one run
# of `go test`: the package, then its arguments. ROUNDS and FLEET_FLAGS come from the Makefile.
set -eu
cd "$(dirname "$0")/.."

table() {
  cat <<'TABLE'
fleet           clusters in network namespaces that move, are replaced and lose their disks, all rounds; as root
  ./e2e/fleet -timeout 90m -fleet.long -skip TestLong $FLEET_FLAGS
fast-failover   200 failovers with reads from the deposed owner; as root
  ./e2e/fleet -run 'TestFailover$' -fleet.failovers=200 $FLEET_FLAGS
partial-faults  100 lasting partial faults each on three and five nodes; 30 minutes of saturated processors; as root
  ./e2e/fleet -run 'TestLong(PartialFaults|Saturation)' -parallel 1 -fleet.long -fleet.bounds -fleet.rounds=100 \
    -fleet.saturate=30m $FLEET_FLAGS
state           nodes with state are killed and lose their power under load, ROUNDS=500 times each; as root
  ./e2e -run TestState -e2e.rounds=$ROUNDS
failover        replication under single and paired faults, 1 GiB moved and restarted, upgrades; as root
  ./e2e -run 'Test(Standbys|Moves)Through' -e2e.rounds=200
  ./e2e -run TestPairedFaults -e2e.rounds=200
  ./e2e -run TestLastingFaults -e2e.rounds=200
  ./e2e -run 'TestLong(LargeMove|RollingRestart|Effects)' -e2e.long -e2e.bounds
  ./e2e -run TestLongUpgradeToMinReplicas -e2e.long -e2e.released=e9a7720
  ./e2e -run TestLongUpgradeToNodeLog -e2e.long -e2e.released=0866833
  ./e2e -run TestLongUpgradeToNodeLog -e2e.long -e2e.released=228b8c0
  ./e2e -run TestLongUpgradeToNodeLog -e2e.long -e2e.released=4072222
  ./e2e -run TestLongUpgradeToNodeLog -e2e.long -e2e.released=bf97e771
reshard         splits through 100 kills, of a shard of 1 GiB, and after an upgrade
  ./e2e -run TestReshardThroughKills -e2e.rounds=100
  ./e2e -run TestLongLargeSplit -e2e.long -e2e.bounds
  ./e2e -run TestLongSendsThroughUpgrade -e2e.long -e2e.released=0866833
services        services through moves, swaps, kills and deployments; a module in Go against the conformance cases
  ./e2e -run TestServicesThroughFaults -e2e.rounds=30
  ./e2e -timeout 15m -run 'TestLong(EffectsThrough|Followers)' -e2e.long
  ./sdk/conformance -timeout 10m -go-module
postgres        100 failovers of PostgreSQL under load, half of them through PgBouncer; an upgrade
  ./e2e -run TestLongDatabaseFailovers -e2e.long -e2e.rounds=100
  ./e2e -run TestLongUpgradeInPostgres -e2e.long -e2e.released=e9a7720
balance         real nodes balance skewed load, relieve a slow node, and then move nothing
  ./e2e -run TestLongBalance -e2e.long
search          the built-in strategies and the examples have no finding in 500 generated histories each
  ./internal/strategy/search -run TestShipped -search.seeds=500
bank            a million transfers between accounts, through kills, upgrades and a rollback
  ./e2e -run TestBank -e2e.transfers=1000000
  ./e2e -run TestLongSendsThroughUpgrade -e2e.long -e2e.transfers=80000 -e2e.released=e9a7720
  ./e2e -run TestLongSendsThroughUpgrade -e2e.long -e2e.released=228b8c0
backups         50 backups of a busy bank are restored; one of 1 GiB pauses writes briefly; needs PostgreSQL, SeaweedFS
  ./e2e -run 'TestLong(BackupsOfABusyBank|LargeBackup|ScheduledBackups)' -e2e.long -e2e.bounds -e2e.backups=50 \
    -e2e.backup-mib=1024
encryption      an encrypted backup of 1 GiB is restored from a bucket; needs SeaweedFS and age
  ./e2e -run TestLongEncryptedBackup -e2e.long -e2e.backup-mib=1024
alerts          each alert fires for its fault, and none in a rolling restart; needs Prometheus
  ./e2e -timeout 30m -run TestLongAlerts -e2e.long
soak-cluster    an hour of entity churn, moves, swaps and restarts, with flat use of memory, descriptors and disk
  ./e2e -run TestLongSoak -e2e.long
TABLE
}

if [ $# -eq 0 ]; then
  table | grep '^[a-z]'
  exit
fi
[ "$*" != all ] || set -- $(table | sed -n 's/^\([a-z-]\{1,\}\) .*/\1/p')
for suite; do
  if ! table | awk -v name="$suite" '/^[a-z]/ && $1 == name { found = 1 } END { exit !found }'; then
    echo "there is no suite \"$suite\": make long lists them" >&2
    exit 2
  fi
done

# A missing program or privilege fails a test instead of skipping it.
export ALL_LANGUAGES=1 ALL_NAMESPACES=1 ALL_STORES=1
: "${GO:=go}" "${ROUNDS:=500}" "${FLEET_FLAGS:=}"
export GO ROUNDS FLEET_FLAGS
for suite; do
  runs=$(table | awk -v name="$suite" '/^[a-z]/ { chosen = $1 == name; next } chosen')
  sh -exc "$(printf '%s\n' "$runs" | sed 's|^  \(\./[^ ]*\)|$GO test \1 -count=1 -timeout 0 -v|')"
done
