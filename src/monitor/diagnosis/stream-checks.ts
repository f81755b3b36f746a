// Checks a stream: the files of one replica, its quorum, and the state that only its leader knows.

import { plural } from "../../base/plural.ts";
import { nanosPerMilli, nanosPerSecond } from "../../base/time-units.ts";
import { goDuration } from "../../formats/go-time.ts";
import type { LostQuorum, SharedHost } from "../../jetstream/public/status.ts";
import { type Finding, formatRanges, nearLimit } from "./diagnostic.ts";

const silentSeconds = 30;
/** A mirror or source is reported after its lag has not become smaller for this long. */
const maxNotGainingMillis = 60_000;
/** Messages that may have been copied twice are reported for this long. */
const repeatReportMillis = 24 * 3_600_000;

export interface StreamName {
  readonly account: string;
  readonly name: string;
}

export interface ReplicaFiles {
  readonly lostSequences: readonly number[];
  readonly damagedSegments: number;
  readonly divergentMessages: number;
  readonly repairedMessages: number;
}

export interface FollowerSample {
  readonly server: string;
  readonly state: "current" | "lagging" | "unreachable";
  readonly lag: number;
  /** For how long the replica has needed data and taken none; 0 or absent while it advances. */
  readonly stalledMillis?: number;
}

export interface OriginSample {
  readonly name: string;
  /** "" if there is none. */
  readonly error: string;
  /** The time since the last contact; negative if there has been none. */
  readonly silentNanos: number;
  /** The heartbeat interval of the origin's consumer. Absent if the sample comes from /jsz. */
  readonly heartbeatMillis?: number;
  /** Absent if the sample comes from /jsz. */
  readonly lag?: { readonly messages: number; readonly notGainingMillis: number };
  /** The amount by which a mirror's sequences exceed its origin's. */
  readonly offset?: number;
  /** The number of a mirror's messages that a restore of its origin has undone. */
  readonly undoneMessages?: number;
  /** The time since copying last resumed without evidence. */
  readonly sinceRepeatMillis?: number;
}

export interface LeaderSample {
  readonly rejectsWhenFull: boolean;
  readonly messages: number;
  readonly maxMessages: number;
  readonly bytes: number;
  readonly maxBytes: number;
  readonly followers: readonly FollowerSample[];
  readonly origins: readonly OriginSample[];
}

export function about({ account, name }: StreamName): Pick<Finding, "subject" | "asset"> {
  return { subject: `stream '${account} > ${name}'`, asset: [account, name] };
}

export function* checkReplicaFiles(stream: StreamName, files: ReplicaFiles): Iterable<Finding> {
  const lost = files.lostSequences;
  if (lost.length > 0) {
    yield {
      ...about(stream),
      check: "replica_damaged",
      severity: "error",
      problem: `${plural(lost.length, "message is", "messages are")} lost to damaged files: ${formatRanges(lost)}`,
      advice: "restore them from a backup, a mirror or another replica, and check the disk",
    };
  }
  const found = [
    [files.damagedSegments, "segment files were found damaged"],
    [files.divergentMessages, "messages differed from the other replicas"],
    [files.repairedMessages, "messages were repaired"],
  ] as const;
  const parts = found.filter(([count]) => count > 0).map(([count, what]) => `${count} ${what}`);
  if (parts.length > 0) {
    yield {
      ...about(stream),
      check: "replica_damaged",
      severity: "warning",
      problem: `since the server started, ${parts.join(", ")}`,
      advice: "check the disk (dmesg, smartctl); the server log names the files",
    };
  }
}

export function onSharedHost({ account, name, replicas, servers, spare }: SharedHost): Finding {
  const loss = 2 * servers.length >= replicas ? "costs the stream its quorum" : "takes them all";
  return {
    check: "replicas_share_host",
    severity: "warning",
    subject: `stream '${account} > ${name}'`,
    asset: [account, name],
    problem: `${servers.length} of its ${replicas} replicas (${servers.join(", ")}) are on one host, whose failure ${loss}, although ${spare} on another host has room`,
    advice: `move one of them: nats stream cluster peer-remove ${name} ${servers.at(-1)}`,
  };
}

export function leaderless(stream: StreamName): Finding {
  return {
    ...about(stream),
    check: "stream_no_quorum",
    severity: "error",
    problem: "it has no leader and cannot accept messages",
    advice:
      "a quorum (more than half) of its replicas must be running and able to reach each other",
  };
}

/** `down` are the servers, among those of the stream's `replicas`, that are down. */
export function withoutQuorum(
  stream: StreamName,
  replicas: number,
  down: readonly string[],
): Finding {
  const which =
    replicas === 1
      ? "its only replica is"
      : `${down.length} of ${replicas} replicas ${down.length === 1 ? "is" : "are"}`;
  return {
    ...leaderless(stream),
    problem: `it has no quorum and cannot accept messages: ${which} down`,
    advice: `bring ${down.join(" or ")} back into service`,
  };
}

export function withWipedQuorum(stream: StreamName, { wiped, voters }: LostQuorum): Finding {
  if (wiped.length === voters) {
    return {
      ...leaderless(stream),
      problem: `it has no quorum and cannot accept messages: all its voting replicas were lost with the disks of ${wiped.join(", ")}`,
      advice: `restart those servers on their former volumes if those exist; otherwise run nats stream rm ${stream.name}, which also deletes any outdated replicas on other servers, and create the stream again or restore its backup`,
    };
  }
  const commands = wiped.map((name) => `nats server cluster peer-remove ${name}`);
  return {
    ...leaderless(stream),
    problem: `it has no quorum and cannot accept messages: ${wiped.length} of ${voters} replicas were lost with their disks`,
    advice: `to continue from the remaining replicas, which may lack the latest messages, remove the former identities of those servers: run ${commands.join(" and ")}, once each`,
  };
}

export function* checkLeader(stream: StreamName, sample: LeaderSample): Iterable<Finding> {
  if (sample.rejectsWhenFull) {
    yield* checkLimit(stream, "messages", sample.messages, sample.maxMessages);
    yield* checkLimit(stream, "bytes", sample.bytes, sample.maxBytes);
  }
  for (const follower of sample.followers) {
    if (follower.state !== "current") {
      yield followerFinding(stream, follower);
    }
  }
  for (const origin of sample.origins) {
    yield* checkOrigin(stream, origin);
    yield* checkHistory(stream, origin);
  }
}

function* checkLimit(
  stream: StreamName,
  unit: string,
  used: number,
  max: number,
): Iterable<Finding> {
  if (max > 0 && used > max * nearLimit) {
    yield {
      ...about(stream),
      check: "stream_limit",
      severity: "warning",
      problem: `it holds ${used} of at most ${max} ${unit}, and rejects new messages at the limit`,
      advice: "make sure that its consumers keep up, or raise the limit",
    };
  }
}

function followerFinding(stream: StreamName, follower: FollowerSample): Finding {
  const { server, state, lag, stalledMillis = 0 } = follower;
  const isDown = state === "unreachable";
  if (stalledMillis > 0 && !isDown) {
    const seconds = plural(Math.floor(stalledMillis / 1000), "second");
    return {
      ...about(stream),
      check: "replica_lagging",
      severity: "warning",
      problem: `its replica on ${server} is ${plural(lag, "entry", "entries")} behind and has made no progress for ${seconds}`,
      advice: "check that server's log and disk, unless it is still catching up on other streams",
    };
  }
  return {
    ...about(stream),
    check: isDown ? "replica_down" : "replica_lagging",
    severity: "warning",
    problem: `its replica on ${server} is ${isDown ? "unreachable" : `${plural(lag, "entry", "entries")} behind`}`,
    advice: isDown
      ? "start that server or repair its network, or move the replica to another server"
      : "the replica catches up automatically; if the lag grows, check that server's disk and network",
  };
}

function* checkOrigin(
  stream: StreamName,
  { name, error, silentNanos, heartbeatMillis = 0, lag }: OriginSample,
): Iterable<Finding> {
  const usualNanos = Math.max(silentSeconds * nanosPerSecond, 2 * heartbeatMillis * nanosPerMilli);
  if (error !== "" || silentNanos < 0 || silentNanos > usualNanos) {
    const seconds = Math.round(silentNanos / nanosPerSecond);
    const silence =
      silentNanos < 0
        ? "has never responded"
        : `has been silent for ${goDuration(seconds * nanosPerSecond)}`;
    yield {
      ...about(stream),
      check: "stream_origin",
      severity: "warning",
      problem: `its origin stream ${name}${error === "" ? ` ${silence}` : `: ${error}`}`,
      advice:
        "check that the origin stream exists and is reachable through the configured accounts, domains and leaf nodes",
    };
  } else if (lag !== undefined && lag.notGainingMillis > maxNotGainingMillis) {
    yield {
      ...about(stream),
      check: "stream_origin",
      severity: "warning",
      problem: `it is ${plural(lag.messages, "message")} behind its origin stream ${name}, and is not catching up`,
      advice:
        "check that the link to the origin has more bandwidth than the origin's publishers use, or copy fewer subjects",
    };
  }
}

function* checkHistory(
  stream: StreamName,
  {
    name,
    offset = 0,
    undoneMessages = 0,
    sinceRepeatMillis = Number.POSITIVE_INFINITY,
  }: OriginSample,
): Iterable<Finding> {
  const finding = { ...about(stream), check: "stream_origin", severity: "warning" } as const;
  const mirrorAdvice =
    "back the mirror up if you need the messages that the origin has lost, then delete it and create it again, with its consumers";
  if (undoneMessages > 0) {
    yield {
      ...finding,
      problem: `the mirror has ${plural(undoneMessages, "message")} that a restore of its origin stream ${name} has undone, so it serves no direct gets for the origin`,
      advice: mirrorAdvice,
    };
  }
  if (offset > 0) {
    yield {
      ...finding,
      problem: `the mirror's sequences differ from those of its origin stream ${name} by ${offset}, so it serves no direct gets for the origin, and compare-and-set with its revisions fails`,
      advice: mirrorAdvice,
    };
  }
  if (sinceRepeatMillis < repeatReportMillis) {
    const minutes = plural(Math.max(0, Math.round(sinceRepeatMillis / 60_000)), "minute");
    yield {
      ...finding,
      problem: `it may have repeated messages of its origin stream ${name}, which changed ${minutes} ago without evidence of which messages were already copied`,
      advice:
        "check the stream and its consumers for duplicates; the server log has the origin's sequence, and this warning ends after a day",
    };
  }
}
