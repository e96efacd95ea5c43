/*
 * A failover that races with the eviction of its heir. The fence names the replica that will get the shard. The owner
 * may be alive, and evicts replicas and acknowledges writes until the release.
 *
 * Property: the heir has every acknowledged write when it gets the shard.
 *
 * Each rule is followed by the switch (-D) that breaks it.
 *
 *   H1 A write is acknowledged once every replica that the owner counts has it. The owner counts a replica until it
 *      has seen its eviction committed. (EARLY_UNCOUNT)
 *   H2 A fence has no effect unless its heir is in the in-sync set when the entry is applied. (NO_HEIR_CHECK)
 *   H3 An eviction of the heir has no effect. (EVICT_HEIR)
 *
 * Replica 0 is the owner's. Proposals commit in any order, or never. No disk loses data, no replica joins, and the
 * owner acknowledges nothing after the release (lease.pml).
 *
 * With -DWITNESS, an assertion fails at a release after an eviction and a write.
 */

#define BIT(i) (1 << (i))
#define HAS(mask, i) (((mask) >> (i)) & 1)
#define ALL 7

byte inSync = ALL, heir;  /* replicated state; heir is 0 until the fence */
byte counted = ALL;       /* by the owner */
byte complete = ALL;      /* replicas that have every acknowledged write */
bool released;

active [2] proctype Standby() {
	byte r = _pid + 1;
	bool evicting, fencing; /* proposals that name this replica */
end:
	do
	:: d_step {
		!released && !evicting && HAS(counted, r) ->
#ifdef EARLY_UNCOUNT
		counted = counted & ~BIT(r);
#endif
		evicting = true
	}
#ifdef EVICT_HEIR
	:: d_step { !released && evicting -> inSync = inSync & ~BIT(r); evicting = false }
#else
	:: d_step { !released && evicting -> inSync = (heir == r -> inSync : inSync & ~BIT(r)); evicting = false }
#endif
	:: d_step { !fencing && heir == 0 && HAS(inSync, r) -> fencing = true }
#ifdef NO_HEIR_CHECK
	:: d_step { fencing -> heir = (heir == 0 -> r : heir); fencing = false }
#else
	:: d_step { fencing -> heir = (heir == 0 && HAS(inSync, r) -> r : heir); fencing = false }
#endif
	od
}

active proctype Owner() {
end:
	do
	:: d_step { !released -> counted = counted & inSync }
	:: d_step { !released -> complete = complete & counted }
	od
}

active proctype Leader() {
	bool lost, witness;
end:
	d_step {
		heir != 0 ->
		released = true;
		lost = !HAS(complete, heir);
		assert(!lost);
#ifdef WITNESS
		witness = complete != ALL;
		assert(!witness)
#endif
	}
}
