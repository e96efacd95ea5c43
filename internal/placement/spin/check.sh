#!/usr/bin/env bash
# Checks the models with Spin. Each configuration must be searched completely without an error, each switch that breaks
# a rule must violate the property, and WITNESS must reach a release. The models' headers explain the switches.
set -euo pipefail
models=$(cd "$(dirname "$0")" && pwd)

if ! command -v spin >/dev/null || ! command -v gcc >/dev/null; then
	echo "check.sh: the models need spin and gcc; install both (on Debian: apt-get install spin gcc)" >&2
	exit 1
fi

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
cp "$models"/*.pml "$tmp"
cd "$tmp"
failed=0

# search MODEL OPTIMIZATION DEFINITION... builds and runs a verifier, and leaves its output in the file out.
search() {
	local model=$1 optimization=$2
	shift 2
	{
		spin "${@/#/-D}" -a "$model" &&
			gcc "$optimization" -w -DSAFETY -DNOREDUCE -DMEMLIM=1024 -o pan pan.c &&
			./pan -n -m100000 -w21
	} >out 2>&1
}

is_complete() {
	grep -q '^Full statespace search' out && grep -q 'errors: 0$' out &&
		! grep -qiE 'not completed|too small|out of memory|MEMLIM bound' out
}

violates() { grep -qE "^pan:[0-9]+: assertion violated .*($1)" out; }

# report STATUS NAME OUTCOME
report() {
	if (($1 == 0)); then
		printf 'ok    %-32s %-10s %8s states %3d s\n' "$2" "$3" "$(awk '/states, stored/ { print $1 }' out)" "$SECONDS"
	else
		printf 'FAIL  %-32s expected: %s\n' "$2" "$3"
		cat out
		failed=1
	fi
	SECONDS=0
}

# check NAME MODEL 'DEFINITION...' SWITCH... checks a configuration, and then each switch in it.
check() {
	local name=$1 model=$2 definitions switch status=0
	read -ra definitions <<<"$3"
	shift 3
	search "$model" -O1 "${definitions[@]}" && is_complete || status=1
	report "$status" "$name" safe
	for switch; do
		local assertion='deposed|lost|overlap' outcome=violated
		if [[ $switch == WITNESS ]]; then
			assertion=witness outcome=released
		fi
		# These searches end early, so compiling takes most of their time.
		status=0
		search "$model" -O0 "${definitions[@]}" "$switch" && violates "$assertion" || status=1
		report "$status" "$name $switch" "$outcome"
	done
}

check two-fences lease.pml 'FENCES=2' WITNESS FROM_ARRIVAL NO_FENCE_INDEX NO_REGION_WAIT ONE_REPLY \
	SELF_VOTE SHARD_FIRST NO_REPLY_CHECK LATE_OPT_IN NO_LOCK LOWER_F NO_PROMISE_WAIT REPORT_LATEST_F NO_LEASE_WAIT \
	TRUST_DETECTOR ONE_REPORT OLD_REPORTS
check one-fence lease.pml '' SAME_VOTER
check two-rounds lease.pml 'ROUNDS=2' OVERWRITE_PROMISE
check five-voters lease.pml 'VOTERS=5'
# Voters {0, 1, 2} become {1, 2, 3}: in one entry, and then by way of {1, 2}.
check replace lease.pml 'VOTERS=4 CHANGES=1 SET0=7 SET1=14' WITNESS NO_ACK_WAIT OLD_ACK PING_FIRST KEEP_PINGS OLD_SET \
	ANY_VERSION
check replace-two-fences lease.pml 'VOTERS=4 CHANGES=1 SET0=7 SET1=14 FENCES=2'
check remove-add lease.pml 'VOTERS=4 CHANGES=2 SET0=7 SET1=6 SET2=14'
check off-on lease.pml 'CHANGES=1 SET0=0 SET1=7' KEEP_DEADLINE
check on-off-on lease.pml 'CHANGES=2 SET1=0 SET2=7' WITNESS
check heir heir.pml '' WITNESS EARLY_UNCOUNT NO_HEIR_CHECK EVICT_HEIR
check worker worker.pml '' WITNESS NO_SEEN ANY_STATE LATE_REPLY LISTS_WITHOUT_LEASE HELD_AFTER_ACK ANY_DIGEST
check worker-abort worker.pml 'ABORT' WITNESS
check names names.pml '' WITNESS EARLY_VACATE HOLD_PREPARED SKIP_HANDOFF OLD_PREPARATION

exit "$failed"
