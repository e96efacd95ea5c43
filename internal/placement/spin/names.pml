/* How a name occupies a shard number, and how a worker prepares it: I45 to I47 of docs/internals/invariants.md.

   The model has one name, two numbers and two workers. It takes from worker.pml that a shard loses its owner only when
   that no longer holds it. Edits come at any time, and a worker acts on any reply, however late, until the leader has
   taken the grant away. The property is that the name is never held twice, and only with the data of its grant.

   Each of these switches breaks a rule, and must violate the property:
     EARLY_VACATE     a deletion frees the number while it has an owner
     HOLD_PREPARED    a worker holds a shard that it has only prepared
     SKIP_HANDOFF     the target gets the shard as soon as it has prepared it
     OLD_PREPARATION  a preparation gets the grant although the data has changed
   WITNESS fails once a preparation has got a grant, to show that this can happen. */

#define EPOCHS 4
#define NONE 2

mtype = { UNASSIGNED, HOMED, MOVING };

/* The log. */
byte number = NONE; /* that the name occupies */
bool deleted;
bit data;
byte epochs; /* the highest so far */
mtype state[2] = UNASSIGNED;
byte owner[2] = NONE;
byte target[2] = NONE;
byte epoch[2];
bit granted[2]; /* the data at the grant */

/* The workers, by 2 * worker + number. */
bool may_start[4]; /* a reply has had the grant in run */
bool held[4];
bool preparing[4];
bit loaded[4];

bool overlap, lost, witness; /* check.sh tells the assertions apart by these names */

#define at(w, n) (2 * (w) + (n))

inline grant(n, w) {
	state[n] = HOMED;
	owner[n] = w;
	target[n] = NONE;
	epochs++;
	epoch[n] = epochs;
	granted[n] = data
}

inline vacate() {
	if
#ifdef EARLY_VACATE
	:: deleted -> number = NONE; deleted = false
#else
	:: deleted && owner[number] == NONE -> number = NONE; deleted = false
#endif
	:: else
	fi
}

/* Begins the stop of the name's grant, if it may still start. */
inline outdate(next) {
	if
	:: state[number] == HOMED -> state[number] = MOVING; target[number] = next
	:: else
	fi
}

proctype shard(byte n; byte w) {
end:
	do
	/* The leader allocates, plans a move, ends a preparation, or takes the shard from an owner that has stopped. */
	:: d_step { number == n && !deleted && state[n] == UNASSIGNED && epochs < EPOCHS -> grant(n, w) }
	:: d_step { state[n] == HOMED && owner[n] != w && target[n] == NONE -> target[n] = w }
	:: d_step { state[n] == HOMED && target[n] == w -> target[n] = NONE }
#ifdef SKIP_HANDOFF
	:: d_step { state[n] == HOMED && target[n] == w && epochs < EPOCHS -> grant(n, w) }
#else
	:: d_step { state[n] == HOMED && target[n] == w -> state[n] = MOVING }
#endif
	:: atomic { owner[n] == w && !held[at(w, n)] ->
		may_start[at(w, n)] = false;
		if
		:: target[n] != NONE && number == n && !deleted && epochs < EPOCHS -> grant(n, target[n])
		:: else -> state[n] = UNASSIGNED; owner[n] = NONE; target[n] = NONE
		fi;
		vacate()
	}

	/* The worker gets a reply, prepares, starts and stops. */
	:: d_step { state[n] == HOMED && owner[n] == w -> may_start[at(w, n)] = true }
	:: d_step { target[n] == w && owner[n] != w && !held[at(w, n)] && !preparing[at(w, n)] ->
		preparing[at(w, n)] = true;
		loaded[at(w, n)] = data;
#ifdef HOLD_PREPARED
		held[at(w, n)] = true
#endif
	}
	:: d_step { may_start[at(w, n)] && !held[at(w, n)] && !preparing[at(w, n)] -> held[at(w, n)] = true }
#ifdef OLD_PREPARATION
	:: d_step { may_start[at(w, n)] && preparing[at(w, n)] ->
#else
	:: d_step { may_start[at(w, n)] && preparing[at(w, n)] && loaded[at(w, n)] == granted[n] ->
#endif
		preparing[at(w, n)] = false;
		held[at(w, n)] = true;
		lost = loaded[at(w, n)] != granted[n];
#ifdef WITNESS
		witness = true;
#endif
		assert(!lost);
		assert(!witness)
	}
	:: d_step { held[at(w, n)] || preparing[at(w, n)] -> held[at(w, n)] = false; preparing[at(w, n)] = false }
	od
}

init {
	atomic { run shard(0, 0); run shard(0, 1); run shard(1, 0); run shard(1, 1) };
end:
	do
	/* A put takes any vacant number, since other names may occupy the lower one. */
	:: d_step { number == NONE && owner[0] == NONE -> number = 0 }
	:: d_step { number == NONE && owner[1] == NONE -> number = 1 }
	:: d_step { number != NONE && deleted -> deleted = false }
	:: d_step { number != NONE && !deleted -> data = !data; outdate(owner[number]) }
	:: d_step { number != NONE && !deleted -> deleted = true; outdate(NONE); target[number] = NONE; vacate() }

	:: atomic { held[0] + held[1] + held[2] + held[3] > 1 -> overlap = true; assert(!overlap) }
	od
}
