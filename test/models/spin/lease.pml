/*
 * A Spin model of leases with fencing tokens. Clients may pause anywhere for any time, messages may be delayed or lost,
 * the server expires leases, and a resource remembers the highest token. Time is discrete and may advance at any step.
 *
 * Properties, checked over all interleavings within the bounds below:
 *   resource  no update of the resource is lost
 *   belief    no two clients consider their leases valid at the same time
 *
 * Mutants, each of which must fail:
 *   -DNO_FENCE        the resource accepts every write. `belief` holds but `resource` fails, because a client may pause
 *                     between its lease check and its write
 *   -DFROM_THE_REPLY  a lease counts from the response instead of the request. `belief` fails but `resource`, which
 *                     relies on no clock, holds
 *   -DNO_BLOCKS       the server does not reserve the tokens of local handoffs. `resource` fails, because another
 *                     client gets the same token
 */

#ifndef CLIENTS
#define CLIENTS 2
#endif
#define TTL 2
#define MAX_TIME 4
/* callers that share one lease through local handoff; it suffices that one client hands off */
#define TURNS 2
#define NONE 255

byte now = 0;

/* the server: one step at a time, each atomic */
byte holder = NONE;
byte expiresAt = 0;
byte lastFence = 0;
byte firstFence = 0; /* of the holder */

/* the resource */
byte highestFence = 0;
byte reader = NONE; /* the client between its read and its write */

/* the clients' view of their leases */
byte validUntil[CLIENTS];
bool holds[CLIENTS];

bool lostUpdate = false;

#define BELIEVES(c) (holds[c] && now < validUntil[c])

/* one request and one reply may be in flight per client, with unbounded delay */
chan request[CLIENTS] = [1] of { byte }; /* the time at which it was sent */
chan reply[CLIENTS] = [1] of { byte, byte, byte }; /* granted?, its fence, when the request was sent */

active proctype Time() {
  do
  :: now < MAX_TIME -> now++
  :: now == MAX_TIME -> break
  od
}

active proctype Server() {
  byte client, sentAt, granted;
end:
  do
  :: atomic {
       if
       :: request[0]?sentAt -> client = 0
       :: request[1]?sentAt -> client = 1
#if CLIENTS > 2
       :: request[2]?sentAt -> client = 2
#endif
       fi;
       if
       :: holder == NONE || now >= expiresAt ->
            firstFence = lastFence + 1;
#ifdef NO_BLOCKS
            lastFence++;
#else
            lastFence = lastFence + TURNS;
#endif
            holder = client;
            expiresAt = now + TTL;
            granted = 1
       :: holder == client && now < expiresAt ->
            /* a resent claim or a renewal restarts the lease with the same token */
            expiresAt = now + TTL;
            granted = 1
       :: else -> granted = 0
       fi;
       if
       :: empty(reply[client]) && granted -> reply[client]!1, firstFence, sentAt
       :: empty(reply[client]) && !granted -> reply[client]!0, 0, 0
       :: true -> skip /* the reply is lost */
       fi;
       client = 0; sentAt = 0; granted = 0
     }
  od
}

proctype Client(byte me) {
  byte fence, first, granted, sentAt;
  byte left = 2; /* remaining requests */
  do
  :: left > 0 ->
       left--;
       atomic {
         if
         :: empty(request[me]) -> request[me]!now
         :: true -> skip /* it is lost */
         fi
       };
       /* the client may pause here, and the reply may be delayed */
       if
       :: true -> skip /* timeout: the outcome is unknown */
       :: atomic { reply[me]?granted, first, sentAt ->
#ifdef FROM_THE_REPLY
         sentAt = now;
#endif
         if
         :: granted && now < sentAt + TTL -> holds[me] = true; validUntil[me] = sentAt + TTL
         :: else -> holds[me] = false
         fi;
         if
         :: first > fence -> fence = first
         :: else -> skip /* the same lease, which may have been handed off */
         fi;
         sentAt = 0; granted = 0
       }
       fi;
       if
       :: holds[me] ->
turn:
            /* checks the lease, and may pause before the read */
            if
            :: BELIEVES(me) ->
                 atomic {
                   if
#ifdef NO_FENCE
                   :: true -> reader = me
#else
                   :: fence >= highestFence -> highestFence = fence; reader = me
                   :: else -> skip
#endif
                   fi
                 };
                 /* may pause again, and writes without another check */
                 atomic {
                   if
#ifdef NO_FENCE
                   :: true -> lostUpdate = lostUpdate || (reader != me)
#else
                   :: fence >= highestFence && highestFence > 0 -> lostUpdate = lostUpdate || (reader != me)
                   :: else -> skip
#endif
                   fi
                 }
            :: else -> skip
            fi;
            if
            :: true -> skip /* keeps the lease, and renews it by the next request */
            :: me == 0 && BELIEVES(me) && fence < first + TURNS - 1 -> fence++; goto turn /* local handoff */
            :: true -> atomic { /* releases the lock if it still holds it */
                 holds[me] = false;
                 if
                 :: holder == me && now < expiresAt && firstFence == first -> holder = NONE
                 :: else -> skip
                 fi
               }
            fi
       :: else -> skip
       fi
  :: left == 0 -> break
  od;
  holds[me] = false
}

init {
  atomic {
    run Client(0);
    run Client(1);
#if CLIENTS > 2
    run Client(2)
#endif
  }
}

#if CLIENTS > 2
#define OVERLAP ((BELIEVES(0) && BELIEVES(1)) || (BELIEVES(0) && BELIEVES(2)) || (BELIEVES(1) && BELIEVES(2)))
#else
#define OVERLAP (BELIEVES(0) && BELIEVES(1))
#endif

ltl resource { [] !lostUpdate }
ltl belief { [] !OVERLAP }
ltl both { [] (!lostUpdate && !OVERLAP) }
