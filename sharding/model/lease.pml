/*
 * The short lease, and the early release of a fenced shard. check.sh lists the configurations.
 *
 * Property: once the leader has decided to release the shard, its owner passes no lease check, so it begins no handler
 * and sends no reply. A check takes effect when it reads the clock: no lease stops a process that pauses later.
 *
 * Each rule is followed by the switches (-D) that break it.
 *
 * Owner
 *   O1 A LeaseAck names the lease voters. The owner pings them under an ack whose revision its regions have applied.
 *      (NO_ACK_WAIT)
 *   O2 A reply counts for D from when the ping was sent (FROM_ARRIVAL), and ends no later than that ack's long lease.
 *      (NO_CAP)
 *   O3 A reply carries the voter's fence index F for this member (NO_FENCE_INDEX), and counts only once the regions
 *      have applied F. (NO_REGION_WAIT)
 *   O4 The deadline is the time until which replies count from a majority of one voter set. An owner that is a voter
 *      pings itself like any other. (SELF_VOTE) Under an ack that names no voters, the deadline is the end of its long
 *      lease.
 *   O5 A check reads the clock, then the deadline, then the shard's lease, which a fence clears. (SHARD_FIRST) It
 *      precedes each handler and each reply. (NO_REPLY_CHECK)
 *   O6 Whether a shard needs the deadline does not change within an epoch. (LATE_OPT_IN)
 *
 * Voter
 *   V1 A voter promises until arrival + 1.1 x D, and never shortens a promise. (OVERWRITE_PROMISE) It reads F and
 *      records the promise under the lock that publishes F. (NO_LOCK)
 *   V2 It reports F once the promises that it made before publishing F have expired. (NO_PROMISE_WAIT)
 *   V3 It starts as if it had just made the longest possible promise to every member. (FORGET_PROMISES)
 *   V4 After a start, it replies to no ping until it has applied up to the last index that its own log had then.
 *      (NO_CATCH_UP) Voters are named by their Raft server ID, which is lost with the disk. (NO_SERVER_ID)
 *   V5 F is part of the snapshot, and outlives the release. (SNAPSHOT_WITHOUT_F)
 *
 * Leader
 *   L1 The leader may fence at any time: the failure detector is arbitrary. It releases the shard when the long leases
 *      from before the fence have expired, or early, on reports (TRUST_DETECTOR) from a majority of the lease voters
 *      (ONE_REPORT) that are at or above the shard's fence. (OLD_REPORTS)
 *   L2 The lease voters are replicated state, changed by an entry. They follow Raft's voters, but safety does not
 *      depend on that. An empty set switches short leases off. A change leaves the set unsettled, which prevents
 *      early releases. (NO_SETTLE)
 *   L3 The leader proposes to settle the set once all long leases from before the change have expired. A new leader
 *      starts that wait again. (FORGET_CHANGE) The entry names the change, and has no effect after a later one.
 *      (SETTLE_ANY)
 *
 * Assumptions and abstractions
 *   - Clocks count pauses, and their rates differ by less than the margin of a tenth. Time is then only an order of
 *     expiries. A lease or a round of pings expires at any moment, as its owner sees it. A wait that starts later and
 *     includes the margin cannot end before that, and the model lets it end at once. The waits of V3 and L3 last
 *     1.1 x LongestTTL; that suffices for V3 because of O2.
 *   - Raft is correct: there is one committed log, which the leader, each voter and the regions apply at their own
 *     pace. A new leader applies all of it before it acts. An ack follows a commit that follows the renewal.
 *   - A message stays available from when it is sent, and its receiver may use it at any time, repeatedly or never.
 *     That covers loss, delay, reordering, and reports to a former leader. Of several replies or reports, only the one
 *     that permits the most is kept.
 *   - Any process may pause between any two steps. An owner that restarts is another member, without this shard.
 *   - Indexes are counted in fences. Fence number FENCES is that of the shard; earlier ones fence other shards of the
 *     same owner. The successor may acknowledge a write as soon as the leader decides on the release.
 *
 * With -DWITNESS, an assertion fails at an early release that shows that the rules permit one.
 */

#ifndef VOTERS
#define VOTERS 3 /* servers that are ever lease voters, at most 5; the owner's node runs server 0 */
#endif
#ifndef FENCES
#define FENCES 1
#endif
#ifndef LEASES
#define LEASES 1 /* long leases that run at the same time; each slot is reused without limit */
#endif
#ifndef ROUNDS
#define ROUNDS 1 /* likewise, rounds of pings */
#endif
#ifndef CHANGES
#define CHANGES 0 /* of the lease voters, from SET0 to SET1 and then SET2, which are bit masks */
#endif
#ifndef SET0
#define SET0 ((1 << VOTERS) - 1)
#endif
#ifndef SET1
#define SET1 0
#endif
#ifndef SET2
#define SET2 0
#endif

#define BIT(i) (1 << (i))
#define HAS(bits, i) (((bits) >> (i)) & 1)
#define COUNT(m) (HAS(m, 0) + HAS(m, 1) + HAS(m, 2) + HAS(m, 3) + HAS(m, 4))
#define MAJORITY(some, set) (2 * COUNT((some) & (set)) > COUNT(set))
#define SET(change) ((change) == 0 -> SET0 : ((change) == 1 -> SET1 : SET2))
#define NONE 255

typedef Replicated { byte fence; byte change; bool settled = true };
typedef Lease { byte fence; byte change };      /* the state that its ack names */
typedef Round { byte lease; byte change; byte replied; byte reply[VOTERS] };
typedef Voter {
	byte applied;
	byte logged;   /* the highest index that it has ever applied, which its log therefore has */
	byte fence;    /* F, as published to the ping handler */
	byte promised; /* rounds that its promises outlast */
	byte earlier;  /* those of them from before it published F */
	byte reported  /* the highest report that it has sent */
};

Replicated committed;
Replicated view;                                /* what the leader has applied */
chan unapplied = [FENCES + 2 * CHANGES] of { byte, byte, bool };
byte oldLeases;                                 /* leases that the wait of L3 outlasts */
byte settling;                                  /* the change that a proposed entry settles, or 0 */
bool released;

Lease lease[LEASES];
Round round[ROUNDS];
byte leases, rounds;                            /* masks of those that have not expired */
Voter voter[VOTERS];

mtype = { idle, checking, handling };
mtype request = idle;
byte regions;                                   /* the index that all of the owner's regions have applied */
bool deposed;                                   /* the current check read the clock after the release */

#ifdef WITNESS
bool restarted, elected;
#define NOTE(event) event = true
#else
#define NOTE(event) skip
#endif

/* Scratch variables, which never carry a value from one step to the next. */
hidden byte i, j, k, bits, ok, witness;

inline commit() {
	unapplied ! committed.fence, committed.change, committed.settled
}

/* V2. A voter reports as early as it may, since a report only permits more. */
inline report(v) {
	if
#ifdef NO_PROMISE_WAIT
	:: voter[v].fence > voter[v].reported ->
#else
	:: voter[v].fence > voter[v].reported && voter[v].earlier == 0 ->
#endif
		voter[v].reported = voter[v].fence
	:: else
	fi
}

inline endPromises(r) {
	for (i : 0 .. VOTERS - 1) {
		voter[i].promised = voter[i].promised & ~BIT(r);
		voter[i].earlier = voter[i].earlier & ~BIT(r);
		report(i)
	}
}

inline apply(v, index, fenced) {
	voter[v].applied = index;
	voter[v].logged = (index > voter[v].logged -> index : voter[v].logged);
	voter[v].earlier = (fenced > voter[v].fence -> voter[v].promised : voter[v].earlier);
	voter[v].fence = fenced;
	report(v)
}

inline promise(v, r, fenced) {
#ifdef OVERWRITE_PROMISE
	voter[v].promised = BIT(r);
#else
	voter[v].promised = voter[v].promised | BIT(r);
#endif
	if
	:: !HAS(round[r].replied, v) || fenced < round[r].reply[v] -> round[r].reply[v] = fenced
	:: else
	fi;
	round[r].replied = round[r].replied | BIT(v)
}

inline restart(v) {
	voter[v].applied = 0;
	voter[v].fence = 0;
	voter[v].earlier = 0;
#ifdef FORGET_PROMISES
	voter[v].promised = 0;
#else
	voter[v].promised = rounds;
#endif
	NOTE(restarted)
}

#ifdef NO_CATCH_UP
#define CAUGHT_UP(v) true
#else
#define CAUGHT_UP(v) (voter[v].applied >= voter[v].logged)
#endif
#define PINGED(v, r) ((r) < ROUNDS && HAS(rounds, r) && HAS(SET(round[r].change), v) && CAUGHT_UP(v))
#ifdef NO_FENCE_INDEX
#define F(v) 0
#else
#define F(v) voter[v].fence
#endif

proctype Server(byte v) {
#ifdef NO_LOCK
	byte read = NONE;
#endif
	do
#ifdef NO_LOCK
	:: d_step { PINGED(v, 0) && read == NONE -> read = F(v) }
	:: d_step { PINGED(v, 0) && read != NONE -> promise(v, 0, read); read = NONE }
#else
	:: d_step { PINGED(v, 0) -> promise(v, 0, F(v)) }
#endif
#if ROUNDS > 1
	:: d_step { PINGED(v, 1) -> promise(v, 1, F(v)) }
#endif
	:: d_step { voter[v].applied < committed.fence -> k = voter[v].applied + 1; apply(v, k, k) }
#ifdef RESTARTS
	:: d_step { restart(v) }
#ifdef NO_SERVER_ID
	:: d_step { restart(v); voter[v].logged = 0 }
#endif
	/* Install a snapshot. */
#ifdef SNAPSHOT_WITHOUT_F
	:: d_step { apply(v, committed.fence, 0) }
#else
	:: d_step { apply(v, committed.fence, committed.fence) }
#endif
#endif
	od
}

/* Sets bits to the running leases whose field is below a limit. */
#define leasesBelow(field, limit) \
	bits = 0; \
	for (i : 0 .. LEASES - 1) { bits = bits | (HAS(leases, i) && lease[i].field < (limit) -> BIT(i) : 0) }

inline releaseEarly() {
	bits = 0;
	for (i : 0 .. VOTERS - 1) {
#ifdef OLD_REPORTS
		bits = bits | (voter[i].reported > 0 -> BIT(i) : 0)
#else
		bits = bits | (voter[i].reported >= FENCES -> BIT(i) : 0)
#endif
	}
#if defined(TRUST_DETECTOR)
	released = true;
#elif defined(ONE_REPORT)
	released = (bits & SET(view.change)) != 0;
#else
	released = MAJORITY(bits, SET(view.change));
#endif
#ifdef WITNESS
	/* The owner has begun a handler, knows of no fence and still has a long lease, after every kind of fault. */
	leasesBelow(fence, FENCES);
	witness = released && request == handling && regions == 0 && bits != 0 && elected && view.change == CHANGES;
#ifdef RESTARTS
	witness = witness && restarted;
#endif
	assert(!witness)
#endif
}

#ifdef NO_SETTLE
#define SETTLED true
#else
#define SETTLED view.settled
#endif

proctype Leader() {
	do
	:: d_step { committed.fence < FENCES -> committed.fence++; commit() }
	:: d_step { committed.change < CHANGES -> committed.change++; committed.settled = false; commit() }
	:: d_step { !view.settled && oldLeases == 0 && settling == 0 -> settling = view.change }
	:: d_step {
		settling != 0 ->
		if
#ifdef SETTLE_ANY
		:: !committed.settled ->
#else
		:: !committed.settled && settling == committed.change ->
#endif
			committed.settled = true;
			commit()
		:: else
		fi;
		settling = 0
	}
	:: d_step {
		nempty(unapplied) ->
		k = view.change;
		unapplied ? view.fence, view.change, view.settled;
		leasesBelow(change, view.change);
		oldLeases = (view.change != k -> bits : oldLeases)
	}
	/* An election. Proposals that have not committed are lost. */
	:: d_step {
		empty(unapplied) ->
		settling = 0;
#ifdef FORGET_CHANGE
		oldLeases = 0;
#else
		leasesBelow(change, view.change);
		oldLeases = bits;
#endif
		NOTE(elected)
	}
	:: d_step { !released && view.fence == FENCES -> leasesBelow(fence, FENCES); released = (bits == 0) }
	:: d_step { !released && view.fence == FENCES && SETTLED -> releaseEarly() }
	od
}

proctype LongLease(byte l) {
	do
	:: d_step {
		!HAS(leases, l) ->
		leases = leases | BIT(l);
		lease[l].fence = committed.fence;
		lease[l].change = committed.change
	}
	:: d_step {
		HAS(leases, l) ->
		ok = true;
#ifndef NO_CAP
		for (i : 0 .. ROUNDS - 1) { ok = ok && !(HAS(rounds, i) && round[i].lease == l) }
#endif
		if
		:: ok ->
			leases = leases & ~BIT(l);
			oldLeases = oldLeases & ~BIT(l);
			lease[l].fence = 0;
			lease[l].change = 0
		:: else
		fi
	}
	od
}

/* The session may be ahead of the regions, up to the committed index. */
#ifdef NO_ACK_WAIT
#define USABLE(l) (HAS(leases, l) && lease[l].fence <= committed.fence)
#else
#define USABLE(l) (HAS(leases, l) && lease[l].fence <= regions)
#endif
#ifdef NO_REGION_WAIT
#define COUNTS(r, v) (HAS(round[r].replied, v) && round[r].reply[v] <= committed.fence)
#else
#define COUNTS(r, v) (HAS(round[r].replied, v) && round[r].reply[v] <= regions)
#endif

inline ping(r, l) {
	rounds = rounds | BIT(r);
	round[r].lease = l;
	round[r].change = lease[l].change
}

proctype Pings(byte r) {
	do
	:: d_step { !HAS(rounds, r) && USABLE(0) -> ping(r, 0) }
#if LEASES > 1
	:: d_step { !HAS(rounds, r) && USABLE(1) -> ping(r, 1) }
#endif
#ifdef FROM_ARRIVAL
	/* The promises expire while the replies are in transit. */
	:: d_step { HAS(rounds, r) -> endPromises(r); skip }
#endif
	:: d_step {
		HAS(rounds, r) ->
		endPromises(r);
		for (i : 0 .. VOTERS - 1) { round[r].reply[i] = 0 }
		round[r].lease = 0;
		round[r].change = 0;
		round[r].replied = 0;
		rounds = rounds & ~BIT(r)
	}
	od
}

/* Sets ok if the deadline is in the future. Replies to different rounds add up if they are for one voter set. */
inline loadDeadline() {
	ok = false;
	for (i : 0 .. ROUNDS - 1) {
		bits = 0;
		for (j : 0 .. ROUNDS - 1) {
			for (k : 0 .. VOTERS - 1) {
				bits = bits | (round[j].change == round[i].change && COUNTS(j, k) -> BIT(k) : 0)
			}
		}
#ifdef SELF_VOTE
		bits = bits | BIT(0);
#endif
		ok = ok || HAS(rounds, i) && (SET(round[i].change) == 0 || MAJORITY(bits, SET(round[i].change)))
	}
#ifdef LATE_OPT_IN
	/* Here the first entry adds the shard's first standby, and the owner ignores the deadline until it sees that. */
	ok = ok || regions == 0
#endif
}

/* Sets ok if a long lease covers the shard. */
inline loadShardLease() {
	leasesBelow(fence, regions + 1);
	ok = bits != 0 && regions < FENCES
}

#ifdef SHARD_FIRST
#define firstLoad loadShardLease
#define secondLoad loadDeadline
#else
#define firstLoad loadDeadline
#define secondLoad loadShardLease
#endif

/*
 * The clock and the first load share a step. A pause between them is covered by the run in which the clock is read
 * at the load, and nothing has expired since.
 */
proctype Owner() {
	do
	:: d_step { regions < committed.fence -> regions++ }
	:: d_step {
		request == idle ->
		firstLoad();
		request = (ok -> checking : idle);
		deposed = ok && released
	}
	:: d_step {
		request == checking ->
		secondLoad();
		assert(!(ok && deposed));
		request = (ok -> handling : idle);
		deposed = false
	}
	/* The handler has read. The region checks the reply, and applies no fence meanwhile. */
	:: d_step {
		request == handling ->
#ifdef NO_REPLY_CHECK
		loadShardLease();
#else
		loadDeadline();
		if
		:: ok -> loadShardLease()
		:: else
		fi;
#endif
		deposed = released;
		assert(!(ok && deposed));
		request = idle;
		deposed = false
	}
	od
}

init {
	atomic {
		run Owner();
		run Leader();
		for (i : 0 .. VOTERS - 1) { run Server(i) }
		for (i : 0 .. LEASES - 1) { run LongLease(i) }
		for (i : 0 .. ROUNDS - 1) { run Pings(i) }
	}
}
