/* How a worker acknowledges that it has stopped a shard: rules 5, 6 and 9 of docs/workers/protocol.md.

   The model has one shard at one epoch, its owner, and the leader. Calls are lost, delayed, repeated and reordered, and
   replies are lost and delayed. There is no clock: the worker's lease may expire at any moment, and the leader releases
   a fenced shard by expiry only once all leases so far have run out. Every other release rests on an acknowledgement.
   The property is that the worker does not hold a shard that has been released.

   The worker may hold the shard for longer than a library does, which stops at once when a reply leaves it out, and
   never revives a hold that has expired.

   Each of these switches breaks a rule, and must violate the property:
     NO_SEEN              absence counts in a call that has not seen the shard's last change
     ANY_STATE            absence counts for a shard that is neither moving nor fenced
     LATE_REPLY           the worker uses the reply to a call that it has abandoned
     LISTS_WITHOUT_LEASE  a reply without a lease clears the worker's list of failed shards
     HELD_AFTER_ACK       the worker still holds a shard whose handler has returned
     ANY_DIGEST           the leader accepts a digest that is not that of the shards which the worker is to run
   The others:
     ABORT                a handoff may be called off at the same epoch, which is safe
     WITNESS              fails once an absence has released the shard, to show that this can happen */

#define CALLS 3
#define REVISIONS 5

mtype = {
	HOMED, MOVING, FENCED, RELEASED,        /* the shard, in the leader's state */
	ABSENT, RUNNING, BUSY, FAILED,          /* the shard, in the worker and its calls */
	NO_REPLY, RUN, STOP, UNLISTED, NO_LEASE, /* the shard, in a reply */
	UNCHANGED                               /* a call or a reply with the digest of [shard] instead of lists */
};

/* The leader. */
mtype state = HOMED;
byte revision = 1;
byte changed = 1; /* the revision of the shard's last change */

/* The worker. */
mtype phase = ABSENT;
byte seen;
byte sent;    /* the number of calls */
bool held;
bool digest;  /* the last reply had that of [shard] */
bool waiting; /* for the reply to its latest call */

/* The network, by call. */
mtype call_phase[CALLS];
byte call_seen[CALLS];
mtype reply[CALLS] = NO_REPLY;
byte reply_revision[CALLS];

byte k; /* the call of the current step, and 0 between steps */

bool overlap, witness; /* check.sh tells the assertions apart by these names */

#ifdef NO_SEEN
#define has_seen true
#else
#define has_seen (call_seen[k] >= changed)
#endif

#ifdef ANY_DIGEST
#define is_current true
#else
#define is_current (state == HOMED)
#endif

#ifdef ANY_STATE
#define is_leaving true
#else
#define is_leaving (state != HOMED)
#endif

inline pick_call() {
	if
	:: k = 0
	:: sent > 1 -> k = 1
	:: sent > 2 -> k = 2
	fi
}

inline change(to) {
	state = to;
	revision++;
	changed = revision
}

/* The leader gets any call, any number of times (rule 5). */
inline receive_call() {
	pick_call();
	if
	:: state != RELEASED && call_phase[k] == FAILED -> change(RELEASED)
	:: state != RELEASED && call_phase[k] == ABSENT && has_seen && is_leaving ->
		change(RELEASED);
#ifdef WITNESS
		witness = true;
#endif
		assert(!witness)
	:: skip /* the release is not proposed, or its leader falls */
	fi;
	if
	:: call_phase[k] == UNCHANGED && is_current -> reply[k] = UNCHANGED; /* otherwise it is refused (rule 9) */
		reply_revision[k] = revision
	:: call_phase[k] != UNCHANGED -> reply[k] = (state == HOMED -> RUN : (state == MOVING -> STOP : UNLISTED));
		reply_revision[k] = revision
	:: reply[k] = NO_LEASE; /* the worker's removal is in flight, and a change of leader then drops it */
		reply_revision[k] = 0
	:: skip
	fi;
	k = 0
}

/* The worker uses a reply (rule 6). */
inline receive_reply() {
#ifdef LATE_REPLY
	pick_call();
	waiting = true;
#else
	k = sent - 1;
#endif
	if
	:: waiting && reply[k] != NO_REPLY ->
		waiting = false;
		seen = (reply[k] == NO_LEASE -> seen : reply_revision[k]);
		reply[k] = (reply[k] == UNCHANGED -> RUN : reply[k]);
		digest = (reply[k] == RUN);
		if
		:: reply[k] == RUN && phase == ABSENT -> phase = RUNNING; held = true
		:: reply[k] == RUN && (phase == RUNNING || phase == BUSY) -> held = true
		:: reply[k] == STOP && (phase == RUNNING || phase == BUSY) -> phase = BUSY; held = true
		:: reply[k] == UNLISTED && phase == RUNNING -> phase = BUSY
		:: reply[k] == UNLISTED && phase == FAILED -> phase = ABSENT
#ifdef LISTS_WITHOUT_LEASE
		:: reply[k] == NO_LEASE && phase == FAILED -> phase = ABSENT
#endif
		:: else
		fi;
		reply[k] = NO_REPLY
	:: else
	fi;
	k = 0
}

active proctype world() {
end:
	do
	:: d_step { sent < CALLS -> call_phase[sent] = phase; call_seen[sent] = seen; sent++; waiting = true; digest = false }
	:: d_step {
		sent < CALLS && digest && phase == RUNNING ->
		call_phase[sent] = UNCHANGED; call_seen[sent] = seen; sent++; waiting = true; digest = false
	}
	:: atomic { sent > 0 -> receive_call() }
	:: atomic { sent > 0 -> receive_reply() }

	/* The lease expires, a handler returns after a stop, or a handler fails. */
	:: d_step { held -> held = false; phase = (phase == RUNNING -> BUSY : phase) }
#ifdef HELD_AFTER_ACK
	:: d_step { phase == BUSY -> phase = ABSENT }
#else
	:: d_step { phase == BUSY -> phase = ABSENT; held = false }
#endif
	:: d_step { phase == RUNNING -> phase = FAILED; held = false }

	/* The leader begins a handoff, or fences the shard when that takes too long. */
	:: d_step { state == HOMED && revision < REVISIONS -> change(MOVING) }
	:: d_step { state == MOVING -> change(FENCED) }
	:: d_step { state == FENCED && !held && !(waiting && reply[sent - 1] != NO_REPLY) -> change(RELEASED) }
#ifdef ABORT
	:: d_step { state == MOVING && revision < REVISIONS -> change(HOMED) }
#endif

	:: atomic { state == RELEASED && held -> overlap = true; assert(!overlap) }
	od
}
