/*
 * The short lease, and the early release of a fenced shard. check.sh lists the configurations.
 *
 * Property: once a leader has decided to release the shard, its owner passes no lease check, so it begins no handler
 * and sends no reply. A check takes effect when it reads the clock: no lease stops a process that pauses later.
 *
 * Each rule is followed by the switches (-D) that break it.
 *
 * The lease voters are processes: a voter that restarts is another voter. (SAME_VOTER) Their set is replicated state,
 * and its version is the index of the entry that set it. The empty set switches short leases off. Every LeaseAck names
 * the set and its version.
 *
 * Owner
 *   O1 The owner adopts an ack's set only after all its regions have applied that ack's revision. (NO_ACK_WAIT) It
 *      ignores an ack with an older version. (OLD_ACK)
 *   O2 On adopting a newer version, it first (PING_FIRST) discards its deadline (KEEP_DEADLINE) and all open pings.
 *      (KEEP_PINGS) Under an empty set the deadline is infinite. Each ping names the version, and may be sent at any
 *      time. The long lease does not limit the deadline.
 *   O3 A reply counts for D from when its ping was sent. (FROM_ARRIVAL) It carries the voter's fence index F for this
 *      member (NO_FENCE_INDEX), and counts only once the regions have applied F. (NO_REGION_WAIT)
 *   O4 The deadline is the time until which replies count from a majority of the set. (ONE_REPLY) An owner that is a
 *      voter pings itself like any other. (SELF_VOTE)
 *   O5 A check reads the clock, then the deadline, then the shard's long lease, which a fence clears. (SHARD_FIRST) It
 *      precedes each handler and each reply. (NO_REPLY_CHECK) Whether a type needs the deadline is fixed for the
 *      owner's process. (LATE_OPT_IN)
 *
 * Voter
 *   V1 A voter promises until arrival + 1.1 x D, never shortens a promise (OVERWRITE_PROMISE), and remembers the
 *      highest version that the member's pings have named. It reads F and records the promise under one lock. (NO_LOCK)
 *   V2 Voters do not read the log. Any leader, present or deposed, sends Revoke with the index of a committed fence.
 *      The voter raises F (LOWER_F), waits until the promises made before that have expired (NO_PROMISE_WAIT), and
 *      then reports that F (REPORT_LATEST_F) and the highest version pinged.
 *
 * Leader
 *   L1 The failure detector is arbitrary. The leader releases a fenced shard when the long leases from before the
 *      fence have expired (NO_LEASE_WAIT), or early, on reports (TRUST_DETECTOR) from a majority (ONE_REPORT) of the
 *      current set in its applied state. (OLD_SET) Each must have an F at or above the shard's fence (OLD_REPORTS),
 *      and the current version. (ANY_VERSION)
 *
 * Why a change of the set needs no waiting period: a report with the current version shows that the owner has discarded
 * the deadlines of all earlier sets. Any later set follows the fence in the log, so by O1 the owner has applied the
 * fence before it uses that set. In return, an owner that has not pinged the current set is never released early.
 *
 * Assumptions and abstractions
 *   - Clocks count pauses, and their rates differ by less than the margin of a tenth. Time is then only an order of
 *     expiries. A lease or a round of pings expires at any moment, as its owner sees it. A wait that starts later and
 *     includes the margin cannot end before that, and the model lets it end at once. It also ends the promises for
 *     pings that the owner has discarded.
 *   - Raft is correct: there is one committed log. A leader, present or deposed, acts on any prefix of it. An ack's
 *     revision is at least the version that it names. No ack renews the long lease of a shard after its fence.
 *   - A message stays available from when it is sent, and its receiver may use it at any time, repeatedly or never.
 *     That covers loss, delay and reordering. Of several replies or reports, only the one that permits the most is
 *     kept. For that, the model's leader also accepts a version above the current one, which permits more than L1.
 *   - Any process may pause between any two steps, or forever, which is a crash. An owner that restarts is another
 *     member, without this shard.
 *   - Indexes are counted in fences, and versions in changes of the set. Fence number FENCES is that of the shard;
 *     earlier ones fence other shards of the same owner. The successor may acknowledge a write as soon as a leader
 *     decides on the release.
 *
 * With -DWITNESS, an assertion fails at an early release that shows that the rules permit one.
 */

#ifndef VOTERS
#define VOTERS 3 /* processes that are ever lease voters, at most 5; the owner is number 0 */
#endif
#ifndef FENCES
#define FENCES 1 /* at most 2 */
#endif
#ifndef ROUNDS
#define ROUNDS 1 /* rounds of pings that run at the same time, at most 2; each slot is reused without limit */
#endif
#ifndef CHANGES
#define CHANGES 0 /* of the set, from SET0 to SET1 and then SET2, which are bit masks */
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
#define MAX(a, b) ((a) > (b) -> (a) : (b))
#define COUNT(m) (HAS(m, 0) + HAS(m, 1) + HAS(m, 2) + HAS(m, 3) + HAS(m, 4))
#define MAJORITY(some, set) (2 * COUNT((some) & (set)) > COUNT(set))
#define SET(version) ((version) == 0 -> SET0 : ((version) == 1 -> SET1 : SET2))
#define NONE 255

typedef Round { byte version; byte replied; byte reply[VOTERS] };
typedef Voter {
	byte fence;    /* F */
	byte version;  /* the highest that a ping has named, plus 1; 0 before the first ping */
	byte promised; /* rounds that its promises outlast */
	byte earlier;  /* those of them from before it last raised F */
	byte reported  /* the highest version that it has reported with the shard's fence, likewise plus 1 */
};

byte fences, changes;            /* committed entries */
byte fencesBefore[CHANGES + 2];  /* for each committed version */
bool released;

Voter voter[VOTERS];

byte regions;                    /* the index that all of the owner's regions have applied */
byte adopted;                    /* the owner's version */
byte pinged;                     /* mask of the versions that its pings have named */
Round round[ROUNDS];
byte rounds;                     /* mask of those that have not expired */
bool leased = true;              /* a long lease from before the shard's fence is running */

mtype = { idle, checking, handling };
mtype request = idle;
bool deposed;                    /* the current check read the clock after the release */

/* Scratch variables, which never carry a value from one step to the next. */
hidden byte i, j, k, bits, ok, witness;

#ifdef OLD_REPORTS
#define COVERS(f) ((f) > 0)
#else
#define COVERS(f) ((f) >= FENCES)
#endif
#ifdef ANY_VERSION
#define VERSION(v) 3 /* passes for every version, even without a ping */
#else
#define VERSION(v) voter[v].version
#endif
#ifdef NO_PROMISE_WAIT
#define WAITED(v) true
#else
#define WAITED(v) (voter[v].earlier == 0)
#endif

/* V2. A voter reports as early and as often as it may, since a report only permits more. */
inline report(v) {
	voter[v].reported = (COVERS(voter[v].fence) && WAITED(v) -> VERSION(v) : voter[v].reported)
}

inline revoke(v, f) {
#ifdef REPORT_LATEST_F
	/* The wait for an earlier Revoke ends after this one has arrived. */
	voter[v].earlier = (voter[v].fence == 0 -> voter[v].promised : voter[v].earlier);
#else
	voter[v].earlier = voter[v].promised;
#endif
	voter[v].fence = f;
	report(v)
}

inline hear(v, named) {
	voter[v].version = MAX(voter[v].version, named + 1);
	report(v)
}

/* V1 */
inline promise(v, r, index) {
#ifdef OVERWRITE_PROMISE
	voter[v].promised = BIT(r);
#else
	voter[v].promised = voter[v].promised | BIT(r);
#endif
	round[r].reply[v] = (HAS(round[r].replied, v) && round[r].reply[v] < index -> round[r].reply[v] : index);
	round[r].replied = round[r].replied | BIT(v);
	j = round[r].version;
	hear(v, j)
}

#define ASKED(v, r) (HAS(rounds, r) && HAS(SET(round[r].version), v))
#define UNHEARD(v, c) (HAS(pinged, c) && HAS(SET(c), v) && voter[v].version <= (c))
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
	:: d_step { ASKED(v, 0) && read == NONE -> read = F(v) }
	:: d_step { ASKED(v, 0) && read != NONE -> promise(v, 0, read); read = NONE }
#else
	:: d_step { ASKED(v, 0) -> k = F(v); promise(v, 0, k) }
#endif
#if ROUNDS > 1
	:: d_step { ASKED(v, 1) -> k = F(v); promise(v, 1, k) }
#endif
	/* A ping arrives whose reply will not count. */
	:: d_step { UNHEARD(v, 0) -> hear(v, 0) }
	:: d_step { UNHEARD(v, 1) -> hear(v, 1) }
	:: d_step { UNHEARD(v, 2) -> hear(v, 2) }
	:: d_step { voter[v].fence < 1 && fences >= 1 -> revoke(v, 1) }
	:: d_step { voter[v].fence < 2 && fences >= 2 -> revoke(v, 2) }
#ifdef LOWER_F
	:: d_step { voter[v].fence == 2 -> revoke(v, 1) }
#endif
#ifdef SAME_VOTER
	:: d_step { voter[v].fence = 0; voter[v].version = 0; voter[v].promised = 0; voter[v].earlier = 0 }
#endif
	od
}

/* L1 */
inline releaseEarly(c) {
	bits = 0;
	for (i : 0 .. VOTERS - 1) { bits = bits | (voter[i].reported > c -> BIT(i) : 0) }
#if defined(TRUST_DETECTOR)
	released = true;
#elif defined(ONE_REPORT)
	released = (bits & SET(c)) != 0;
#else
	released = MAJORITY(bits, SET(c));
#endif
#ifdef WITNESS
	/* After all changes, the owner has begun a handler, knows of no fence and still has a long lease. */
	witness = released && c == CHANGES && request == handling && regions == 0 && leased;
	assert(!witness)
#endif
}

/* Whether version c is the current one in some prefix of the log that has the shard's fence. */
#ifdef OLD_SET
#define CURRENT(c) (fences == FENCES && (c) <= changes)
#else
#define CURRENT(c) (fences == FENCES && ((c) == changes || (c) < changes && fencesBefore[(c) + 1] == FENCES))
#endif

proctype Leaders() {
	do
	:: d_step { fences < FENCES -> fences++ }
	:: d_step { changes < CHANGES -> changes++; fencesBefore[changes] = fences }
#ifdef NO_LEASE_WAIT
	:: d_step { fences == FENCES -> released = true }
#else
	/* An expiry before the fence would only make checks fail until the next renewal. */
	:: d_step { fences == FENCES -> leased = false; released = true }
#endif
	:: d_step { !released && CURRENT(0) -> releaseEarly(0) }
#if CHANGES > 0
	:: d_step { !released && CURRENT(1) -> releaseEarly(1) }
#endif
#if CHANGES > 1
	:: d_step { !released && CURRENT(2) -> releaseEarly(2) }
#endif
	od
}

inline endPromises(r) {
	for (i : 0 .. VOTERS - 1) {
		voter[i].promised = voter[i].promised & ~BIT(r);
		voter[i].earlier = voter[i].earlier & ~BIT(r);
		report(i)
	}
}

inline dropReplies(r) {
	for (i : 0 .. VOTERS - 1) { round[r].reply[i] = 0 }
	round[r].replied = 0
}

inline endRound(r) {
	endPromises(r);
	dropReplies(r);
	round[r].version = 0;
	rounds = rounds & ~BIT(r)
}

proctype Pings(byte r) {
	do
	:: d_step {
		!HAS(rounds, r) && SET(adopted) != 0 ->
		rounds = rounds | BIT(r);
		round[r].version = adopted;
		pinged = pinged | BIT(adopted)
	}
#ifdef FROM_ARRIVAL
	/* The promises expire while the replies are in transit. */
	:: d_step { HAS(rounds, r) -> endPromises(r); skip }
#endif
	:: d_step { HAS(rounds, r) -> endRound(r) }
	od
}

/* O1. Of the acks that name a version, the one with the lowest revision permits the most. */
#ifdef NO_ACK_WAIT
#define APPLIED(c) ((c) <= changes)
#else
#define APPLIED(c) ((c) <= changes && fencesBefore[c] <= regions)
#endif
#ifdef OLD_ACK
#define ADOPTABLE(c) ((c) != adopted && APPLIED(c))
#else
#define ADOPTABLE(c) ((c) > adopted && APPLIED(c))
#endif

#ifdef KEEP_DEADLINE
bool infinite = (SET0 == 0);
#define INFINITE (infinite || SET(adopted) == 0)
#else
#define INFINITE (SET(adopted) == 0)
#endif

/* O2 */
inline adopt(c) {
	for (j : 0 .. ROUNDS - 1) {
#ifdef KEEP_PINGS
		dropReplies(j);
		pinged = pinged | BIT(c) /* by another round */
#else
		endRound(j)
#endif
	}
	adopted = c
}

/* O3 */
#ifdef NO_REGION_WAIT
#define COUNTS(r, v) HAS(round[r].replied, v)
#else
#define COUNTS(r, v) (HAS(round[r].replied, v) && round[r].reply[v] <= regions)
#endif

/* O4. Sets ok if the deadline is in the future. Replies to different rounds add up. */
inline loadDeadline() {
	bits = 0;
	for (j : 0 .. ROUNDS - 1) {
		for (k : 0 .. VOTERS - 1) { bits = bits | (COUNTS(j, k) -> BIT(k) : 0) }
	}
#ifdef SELF_VOTE
	bits = bits | BIT(0);
#endif
#if defined(ONE_REPLY)
	ok = INFINITE || bits != 0;
#elif defined(KEEP_PINGS)
	/* A round counts for the set to which it was sent. */
	ok = INFINITE || MAJORITY(bits, SET(round[0].version));
#else
	ok = INFINITE || MAJORITY(bits, SET(adopted));
#endif
#ifdef LATE_OPT_IN
	/* Here the first entry makes the type need the deadline, and the owner ignores it until it sees that. */
	ok = ok || regions == 0
#endif
}

/* Sets ok if a long lease covers the shard. */
inline loadShardLease() {
	ok = leased && regions < FENCES
}

#ifdef SHARD_FIRST
#define firstLoad loadShardLease
#define secondLoad loadDeadline
#else
#define firstLoad loadDeadline
#define secondLoad loadShardLease
#endif

/*
 * O5. The clock and the first load share a step. A pause between them is covered by the run in which the clock is read
 * at the load, and nothing has expired since.
 */
proctype Owner() {
	do
	:: d_step { regions < fences -> regions++ }
	:: d_step { ADOPTABLE(0) -> adopt(0) }
#if CHANGES > 0
	:: d_step { ADOPTABLE(1) -> adopt(1) }
#endif
#if CHANGES > 1
	:: d_step { ADOPTABLE(2) -> adopt(2) }
#endif
#ifdef PING_FIRST
	:: d_step { ADOPTABLE(1) -> pinged = pinged | BIT(1) }
#endif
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
		run Leaders();
		for (i : 0 .. VOTERS - 1) { run Server(i) }
		for (i : 0 .. ROUNDS - 1) { run Pings(i) }
	}
}
