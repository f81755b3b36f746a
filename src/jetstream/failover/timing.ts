// Defines every timing of JetStream's failover, and asserts the order that they must have. A value
// that depends on another is computed from it, and an independent one is a plain number.
// docs/internals/timeouts.md explains how to change one.

import { assert } from "../../base/assert.ts";
import { electionFreezeMillis, leaderFreezeMillis } from "../../base/freeze-detector.ts";
import { maxTrafficLogMillis } from "../../base/holds.ts";
import { electionGraceMillis, silentPeerMillis } from "../../replication/peer-timeouts.ts";

// --- base values, in addition to the imported ones

/**
 * The default request timeout of most clients. This is a fact about them: a later response is of no
 * use.
 */
const clientTimeoutMillis = 5000;
/**
 * How long a publish, pull request, read or API request waits for a stream without a leader, before
 * it is refused.
 */
export const maxHoldMillis = 4000;
/**
 * The time from a leader's last frame until a nearby successor serves, at the latest: the grace, an
 * election and a takeover.
 */
export const slowestFailoverMillis: number = electionGraceMillis + 700;
/** The most that the distance between servers adds to the time limits of a failover. */
export const maxTravelMillis = 3000;
/**
 * Two for the last requests and frames of the dead leader, three for the election, and three for
 * the takeover.
 */
const failoverRoundTrips = 8;

/** The time that a failover takes longer because of the distance between the servers. */
export function failoverTravelMillis(roundTripMillis: number): number {
  return Math.min(maxTravelMillis, failoverRoundTrips * roundTripMillis);
}

// --- an entry server holds messages while a stream has no leader

/** A hold counts its time in ticks of this length. */
export const holdTickMillis = 100;
/**
 * After `maxHoldMillis`, a publish still waits this long for a returning server. The Go client
 * retries "no responders" for as long.
 */
export const maxLateHoldMillis = 500;
/**
 * Replaces `maxHoldMillis` while nothing has failed. The next leader may be slow to start, and a
 * late message is better than a lost one.
 */
export const maxPlannedHoldMillis = 15_000;
/**
 * How long messages are held for a stream that is reopened to scale it, which may have to copy its
 * messages first.
 */
export const maxReopenMillis = 30_000;
/**
 * A server that holds messages asks for the stream's leader at this interval, in case a notice was
 * lost.
 */
export const leaderQueryMillis = 500;
/** The meta state of a server may lag behind the notice of a new stream by this much. */
export const metaLagMillis = 1000;
/**
 * A server that cannot tell whether a stream still exists forgets it after this long without a
 * leader.
 */
export const maxLeaderlessMillis = 60_000;
/**
 * A leader checks at this interval whether a server that cannot hold messages has connected or
 * left.
 */
export const holdSupportCheckMillis = 1000;
/**
 * A leader checks at this interval whether a new link to a hub has its subscription interest, which
 * its notices must follow.
 */
export const hubInterestPollMillis = 20;

// --- a leader hands its stream over

/**
 * A leader that was just elected gets this long to start its stream, whose messages cannot be held
 * for a handover before.
 */
export const maxLeaderStartMillis = 500;
/** A stream that is handed over or scaled waits this long for its running API requests. */
export const maxApiDrainMillis = 2000;
/**
 * New API requests are paused for this long at the start and at the end of `maxApiDrainMillis`. In
 * between, they run.
 */
export const maxApiPauseMillis = 500;
/** A handover checks at this interval whether the running API requests have finished. */
export const apiDrainPollMillis = 4;
/**
 * A server waits this long and two round trips for others to confirm that they hold a stream's
 * messages.
 */
export const maxHoldConfirmMillis = 1000;
/**
 * A server without `midge_holds`, such as nats-server, does not hold. This is the time for
 * publishes that it forwarded before the leader withdrew its subscription interest.
 */
export const unheldDrainMillis = 60;
/**
 * A handover is abandoned if the stream still has work in progress after its messages were held for
 * this long and eight round trips.
 */
export const maxHandoverPrepareMillis = 2000;
/**
 * A handover checks at this interval whether all consumers have started, and their deferred
 * deliveries are committed and sent.
 */
export const unsentPollMillis = 5;
/** A leadership transfer that has not completed after this long and four round trips has failed. */
export const maxTransferMillis = 1500;
/** A handover checks at this interval whether its current step has completed. */
export const handoverPollMillis = 10;
/** The pause before an abandoned handover is attempted again. */
export const handoverRetryMillis = 1000;
/**
 * If the leadership returns to a poorly placed server, that server keeps it this long, because the
 * others may be no better placed.
 */
export const returnedLeadershipMillis = 30_000;
/**
 * A replica keeps the open batches that a departing leader has sent for this long, in case it
 * becomes the successor.
 */
export const carriedBatchMillis = 10_000;
/**
 * A replica that is to be removed together with its leader serves direct gets for this long and
 * three round trips as a follower, until a new leader has subscribed.
 */
export const leavingReplicaMillis = 200;
/**
 * A removed replica that has withdrawn its subscription interest serves the gets that were on their
 * way for this long.
 */
export const lastGetsMillis = 100;

// --- a server stops

/** How long a stopping server waits for its streams to have other leaders. */
export const maxStopHandoverMillis = 3000;
/** How long a stopping server waits to forward or refuse the messages that it holds. */
export const maxStopHoldMillis: number = maxHoldMillis + maxLateHoldMillis;
/** How long a stopping server waits for the API requests that it owns or executes. */
export const maxStopApiMillis = 1000;
/**
 * A server that has announced its stop is offered no API requests for this long, unless its
 * subscription interest ends earlier.
 */
export const stoppedServerMillis = 1000;

// --- a leader fails and is replaced

/** The longest time that an entry server needs to detect a silent leader in its own cluster. */
export const maxDetectionMillis = 3000;
/**
 * An entry server that has received input from the leader within this time objects to a follower
 * that suspects the leader.
 */
export const recentlyHeardMillis = 500;
/** A new leader waits this long and two round trips for the entry servers to hold. */
export const minTakeoverMillis = 300;
/**
 * A new leader waits no longer than this for the entry servers to hold, however far away they are.
 */
export const maxTakeoverMillis = 500;
/**
 * A publish that cannot be repeated gives its stream an election grace for this long. Seconds
 * without a new message do not count.
 */
export const maxGraceSeconds = 600;
/** A server that still leads this many seconds after a freeze needs no confirmation by a quorum. */
export const unconfirmedLeaderSeconds = 4;

// --- publishes, acknowledgements and direct gets are repeated

/**
 * After a failure, an entry server waits this long for responses that are on their way, and for the
 * notice that the leader left in good order.
 */
export const lateResponseMillis = 200;

/**
 * Messages are repeated from this long before the failure was detected, which is at the takeover at
 * the latest.
 */
export function repeatWindowMillis(roundTripMillis: number): number {
  return slowestFailoverMillis + failoverTravelMillis(roundTripMillis);
}

/** How long a replica keeps a receipt, by which it recognizes a repeated publish. */
export const maxReceiptMillis = 10_000;
/**
 * The shortest time between two samples of a stream's last sequence, which translate the age of a
 * publish into a sequence.
 */
export const sequenceSampleMillis = 50;
/**
 * A failed leader's rejections of repeated publishes are dropped for this long, by when the
 * successor has responded.
 */
export const mutedRejectionMillis = 10_000;
/**
 * A former leader keeps the replies for its uncommitted entries this long. A leader of nats-server
 * waits up to as long for a quorum.
 */
export const maxLateReplyMillis = 20_000;
/**
 * Replaces `maxLateReplyMillis` in an object store, whose uploads then get an error at the same
 * time as the held ones.
 */
export const maxLateErrorMillis: number = maxHoldMillis;
/**
 * An acknowledgement is in a log entry after this long, so a lease from then on shows that it is
 * committed.
 */
export const ackLoggedMillis = 100;
/**
 * A former leader repeats the acknowledgements of this period. Older ones are committed or of no
 * use.
 */
export const recentAckMillis = 10_000;
/**
 * The age of a repeated acknowledgement leaves out its way to the leader, for which this much is
 * allowed.
 */
export const ackTransitMillis = 500;
/**
 * For this long, a new leader accepts acknowledgements of deliveries that the failed leader did not
 * replicate.
 */
export const lostDeliveryMillis = 5000;
/**
 * After a server has failed, a batched direct get ends if it has had no response for this long and
 * a round trip.
 */
export const maxGetBatchPauseMillis = 500;
/**
 * On a slow link, responses queue up. Direct gets are repeated only once none of them has been
 * answered for this long.
 */
export const getsQuietMillis = 150;

// --- pull requests move to the next leader

/**
 * After a burst, a busy leader sends its followers one report of its pull requests in this time.
 */
export const pullReportIntervalMillis = 5;
/** The time in which a forwarded pull request reaches the leader, and the followers get a copy. */
export const pullCopiedMillis = 1500;
/**
 * An entry server remembers a pull request for this long after it has ended, because the leader may
 * have failed before that.
 */
export const pullMemoryMillis = 5000;
/**
 * A new leader waits this long, and two round trips, for the next part of another replica's copy of
 * the pull requests.
 */
export const maxCopyPartMillis = 300;
/** A new leader waits this long for all parts of the copies of the pull requests together. */
export const maxCopyMillis = 2000;
/**
 * After a failure, entry servers get this long and two round trips to repeat acknowledgements and
 * to resume their pull requests.
 */
export const minPullSettleMillis = 400;
/**
 * An entry server in another cluster needs this much longer to correct a copy. Its tally would lack
 * the deliveries that are under way.
 */
export const farPullSettleMillis = 1000;
/** The pull requests that one server resumes arrive within this time. */
export const resumeBurstMillis = 20;
/**
 * A resumed pull request that takes longer than this to arrive, beyond the settling time, makes its
 * tally seem younger than it is.
 */
export const maxResumeDelayMillis = 1000;
/**
 * A new leader sends the status of an inherited pull request that expired up to this long ago. Its
 * client has given up after that.
 */
export const maxLateStatusMillis = 5000;
/**
 * A `no_wait` pull request that has waited this long for a leader gets no messages. The Go and Java
 * clients stop reading after a second.
 */
export const maxNoWaitMillis = 700;
/**
 * A pull request with less time left is not written to disk, because it expires before a crashed
 * cluster is back.
 */
export const minCheckpointedPullMillis = 5000;
/**
 * A replica forgets an announced consumer after this long without a new leader. Its client has
 * replaced the consumer by then.
 */
export const maxAnnouncementSeconds = 30;
/**
 * After a failure, a consumer counts as active for this long. nats-server's later election gives
 * its clients as much time to return.
 */
export const failoverActiveMillis = 9000;

// --- pull requests wait for their client or for a leader

/**
 * After a server is lost, a pull request without a subscriber is parked this long for its client or
 * leaf node to reconnect.
 */
export const maxReconnectMillis = 15_000;
/** A pull request whose subscriber did not receive a message is parked for at least this long. */
export const minParkedMillis = 50;
/** The first interval at which a consumer looks for the subscribers of its parked pull requests. */
export const minParkedPollMillis = 20;
/**
 * The longest interval at which a consumer looks for the subscribers of its parked pull requests.
 */
export const maxParkedPollMillis = 320;
/** A busy consumer checks at this interval whether a server is disconnecting its clients. */
export const standbyCheckMillis = 1;
/**
 * A consumer checks at this interval whether a pull request that came through a service import has
 * lost its entry server.
 */
export const importCheckMillis = 1000;
/**
 * How long a former leader waits for a successor to take its pull requests. No pull request is
 * parked for longer either.
 */
export const maxOrphanMillis = 600_000;
/**
 * The first interval at which a former leader looks for the successor that takes its pull requests.
 */
export const minOrphanPollMillis = 20;
/**
 * The longest interval at which a former leader looks for the successor that takes its pull
 * requests.
 */
export const maxOrphanPollMillis = 640;
/**
 * The time in which a server that was frozen restores its routes, and learns where the subscribers
 * are.
 */
export const interestRestoredMillis = 2000;
/**
 * Another server of a domain gets the pull requests of a silent one after this long. If that one
 * returns, they are served twice.
 */
export const unconfirmedPullMillis = 4000;
/**
 * After an outage, a former leader's subscription interest is replaced within this time. It may
 * drop pull requests until then.
 */
export const staleInterestMillis = 2000;
/** The interval at which a server reviews the pull requests that a link has not confirmed. */
export const unconfirmedPullPollMillis = 50;

// --- reads and API requests wait for a leader

/** A read that has waited this long for a read index is refused. */
export const maxReadWaitMillis: number = maxHoldMillis;
/**
 * A read waits this much longer while a quorum responds, because a frozen leader may have an
 * election grace.
 */
export const maxExtraReadWaitMillis: number = Math.max(
  0,
  slowestFailoverMillis - maxReadWaitMillis,
);
/** The interval at which waiting reads ask for a read index again. */
export const readRetryMillis = 100;
/** How long an API request waits for a leader. */
export const apiLeaderWaitMillis: number = maxHoldMillis;
/**
 * Replaces `apiLeaderWaitMillis` for a stream with a silent server: the time for an election grace
 * and an election.
 */
export const apiElectionWaitMillis: number = electionGraceMillis + 500;
/**
 * An API request that cannot be repeated waits this long for a silent server. If that returns as a
 * follower, it declines the request.
 */
export const apiSilentWaitMillis = 2750;
/**
 * The time that a running API request has to finish after its server lost the leadership, plus four
 * round trips for an election.
 */
export const apiFormerLeaderMillis = 500;
/** An election among working replicas takes fewer Raft ticks than this. */
export const slowElectionTicks = 30;
/**
 * After this many Raft ticks without a leader, and without a quorum to elect one, API requests fail
 * without waiting.
 */
export const apiGiveUpTicks = 40;

// --- the required order. The unit test adds the relations to values that this file cannot import.

/** Each side is a sum of timings. The keys name them in the error message. */
export function assertShorter(
  shorter: Readonly<Record<string, number>>,
  longer: Readonly<Record<string, number>>,
  consequence: string,
): void {
  const sum = (side: typeof shorter): number => Object.values(side).reduce((a, b) => a + b);
  const text = (side: typeof shorter): string => `${Object.keys(side).join(" + ")} (${sum(side)})`;
  assert(
    sum(shorter) < sum(longer),
    `${text(shorter)} must be less than ${text(longer)}, or ${consequence}`,
  );
}

assertShorter(
  { maxHoldMillis, maxLateHoldMillis },
  { clientTimeoutMillis },
  "a publisher times out before its held message is refused",
);
assertShorter(
  { slowestFailoverMillis },
  { clientTimeoutMillis },
  "clients time out before a leader with an election grace is replaced",
);
assertShorter(
  { electionGraceMillis, maxTakeoverMillis },
  { slowestFailoverMillis },
  "the first publishes to a frozen leader are too old to be repeated when its successor serves",
);
assertShorter(
  { apiLeaderWaitMillis },
  { apiElectionWaitMillis },
  "an election grace shortens the wait of an API request instead of extending it",
);
assertShorter(
  { apiElectionWaitMillis },
  { clientTimeoutMillis },
  "a client times out before its API request is refused",
);
assertShorter(
  { silentPeerMillis },
  { apiSilentWaitMillis },
  "an API request fails before its server counts as silent",
);
assertShorter(
  { silentPeerMillis },
  { electionGraceMillis },
  "an election grace does not delay the election",
);
assertShorter(
  { maxTakeoverMillis, maxCopyMillis },
  { maxHoldMillis },
  "entry servers refuse their messages while the new leader prepares to serve",
);
assertShorter(
  { minTakeoverMillis },
  { maxTakeoverMillis },
  "a takeover allows no time for round trips",
);
assertShorter(
  { maxCopyPartMillis },
  { maxCopyMillis },
  "one part of a copy can use up the time for all parts",
);
assertShorter(
  { maxHoldConfirmMillis },
  { maxHandoverPrepareMillis },
  "a handover is abandoned while entry servers may still confirm it",
);
assertShorter(
  { maxHandoverPrepareMillis, maxTransferMillis },
  { maxHoldMillis },
  "a hub ends its hold during a handover in its leaf cluster",
);
assertShorter(
  { maxTransferMillis },
  { carriedBatchMillis },
  "the successor drops the open batches before it leads",
);
assertShorter(
  { maxHoldMillis },
  { maxPlannedHoldMillis },
  "a handover gets less time than a failure",
);
assertShorter(
  { maxPlannedHoldMillis },
  { maxLeaderlessMillis },
  "a server forgets a stream whose messages it still holds",
);
assertShorter(
  { leaderQueryMillis },
  { maxHoldMillis },
  "one lost notice makes an entry server refuse its messages",
);
assertShorter(
  { recentlyHeardMillis },
  { silentPeerMillis },
  "entry servers object when a follower suspects a leader that has failed",
);
assertShorter(
  { slowestFailoverMillis, maxTravelMillis },
  { maxReceiptMillis },
  "the receipts have expired when a publish is repeated, so it gets no response",
);
assertShorter(
  { slowestFailoverMillis, maxTravelMillis, maxReceiptMillis, maxLeaderlessMillis },
  { maxTrafficLogMillis },
  "the traffic log drops entries that a failover still needs",
);
assertShorter(
  { clientTimeoutMillis },
  { mutedRejectionMillis },
  "a waiting publisher can get a rejection for a message that the successor has stored",
);
assertShorter(
  { electionGraceMillis },
  { recentAckMillis },
  "a leader without a quorum forgets uncommitted acknowledgements before it steps down",
);
assertShorter(
  { slowestFailoverMillis },
  { lostDeliveryMillis },
  "a new leader can take a repeated acknowledgement from before a consumer's reset for a lost delivery",
);
assertShorter(
  { slowestFailoverMillis },
  { pullMemoryMillis },
  "an entry server forgets a pull request before it can resume it",
);
assertShorter(
  { lateResponseMillis },
  { minPullSettleMillis },
  "a new leader redelivers messages before their acknowledgements are repeated",
);
assertShorter(
  { maxReconnectMillis },
  { maxOrphanMillis },
  "a parked pull request is dropped while its client may still reconnect",
);
assert(
  leaderQueryMillis % holdTickMillis === 0,
  "leaderQueryMillis must be a multiple of holdTickMillis, because a hold asks for the leader only on a tick",
);
assertShorter(
  { electionFreezeMillis },
  { silentPeerMillis },
  "a server can miss an election without detecting that it was frozen",
);
assert(
  leaderFreezeMillis <= silentPeerMillis,
  "leaderFreezeMillis must not exceed silentPeerMillis, or a replaced leader delivers messages after a freeze",
);
