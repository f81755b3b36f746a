// What a page says of one stream and its consumers, judged.

import type { Fields } from "../../base/decode.ts";
import { goDuration } from "../../base/go-time.ts";
import { type Finding, shownRuns } from "./finding.ts";
import { inside, objectsIn, timeIn } from "./page-fields.ts";

const nearLimit = 0.9;
const nanosPerSecond = 1e9;
const nanosPerMilli = 1_000_000;
const silentSeconds = 30;
const idleMillis = 10 * 60 * 1000;

export function* examineStream(
  account: string,
  stream: Fields,
  wallMillis: number,
): Iterable<Finding> {
  const name = `${account} > ${stream.string("name", "")}`;
  const subject = `stream '${name}'`;
  yield* examineState(stream, subject);
  yield* examineIntegrity(inside(stream, "integrity"), subject);
  yield* examineReplicas(stream, subject);
  const origins = [...objectsIn(stream, "sources")];
  if (stream.has("mirror")) {
    origins.push(inside(stream, "mirror"));
  }
  for (const origin of origins) {
    yield* examineOrigin(origin, subject);
  }
  for (const consumer of objectsIn(stream, "consumer_detail")) {
    yield* examineConsumer(
      consumer,
      `consumer '${name} > ${consumer.string("name", "")}'`,
      wallMillis,
    );
  }
}

function* examineState(stream: Fields, subject: string): Iterable<Finding> {
  const [state, config] = [inside(stream, "state"), inside(stream, "config")];
  const lost = inside(state, "lost").array("msgs");
  if (lost.length > 0) {
    yield {
      ...{ severity: "error", subject },
      problem: `${lost.length} messages are lost to damaged files: ${shownRuns(lost.map(Number))}`,
      advice: "take them from a backup, a mirror or another replica, and look at the disk",
    };
  }
  const limits = [
    ["messages", state.number("messages", 0), config.number("max_msgs", -1)],
    ["bytes", state.number("bytes", 0), config.number("max_bytes", -1)],
  ] as const;
  for (const [what, has, most] of limits) {
    if (config.string("discard", "old") === "new" && most > 0 && has > most * nearLimit) {
      yield {
        ...{ severity: "warning", subject },
        problem: `it has ${has} of at most ${most} ${what}, and refuses more then`,
        advice: "see that its consumers keep up, or raise the limit",
      };
    }
  }
}

function* examineIntegrity(integrity: Fields, subject: string): Iterable<Finding> {
  const found = [
    [integrity.integer("damaged_segments", 0), "segment files were found damaged"],
    [integrity.integer("divergent_messages", 0), "messages differed from the other replicas"],
    [integrity.integer("repaired_messages", 0), "messages were repaired"],
  ] as const;
  const parts = found.filter(([count]) => count > 0).map(([count, what]) => `${count} ${what}`);
  if (parts.length > 0) {
    yield {
      severity: "warning",
      subject,
      problem: `since the server started, ${parts.join(", ")}`,
      advice: "check the disk (dmesg, smartctl); the server log names the files",
    };
  }
}

function* examineReplicas(stream: Fields, subject: string): Iterable<Finding> {
  const cluster = inside(stream, "cluster");
  if (cluster.has("raft_group") && cluster.string("leader", "") === "") {
    yield {
      ...{ severity: "error", subject },
      problem: "it has no leader, and takes no messages",
      advice: "more than half of the servers with replicas must run and reach each other",
    };
  }
  for (const replica of objectsIn(cluster, "replicas")) {
    const server = replica.string("name", "");
    const isOffline = replica.boolean("offline", false);
    if (isOffline || !replica.boolean("current", true)) {
      const lag = replica.integer("lag", 0);
      yield {
        ...{ severity: "warning", subject },
        problem: `its replica on ${server} is ${isOffline ? "not reached" : `${lag} entries behind`}`,
        advice: isOffline
          ? "start that server, or give the stream another one"
          : "it catches up by itself",
      };
    }
  }
}

function* examineOrigin(origin: Fields, subject: string): Iterable<Finding> {
  const name = origin.string("name", "");
  const error = inside(origin, "error").string("description", "");
  const active = origin.number("active", 0);
  const isSilent = active < 0 || active > silentSeconds * nanosPerSecond;
  if (error !== "" || isSilent) {
    const since = active < 0 ? "never" : `not for ${goDuration(Math.round(active))}`;
    yield {
      ...{ severity: "warning", subject },
      problem:
        error === "" ? `its origin ${name} was heard ${since}` : `its origin ${name}: ${error}`,
      advice:
        "see whether that stream is there, and whether accounts, domains and leaf nodes lead to it",
    };
  }
}

function* examineConsumer(
  consumer: Fields,
  subject: string,
  wallMillis: number,
): Iterable<Finding> {
  const config = inside(consumer, "config");
  const most = config.integer("max_ack_pending", -1);
  const unacknowledged = consumer.integer("num_ack_pending", 0);
  if (most > 0 && unacknowledged >= most) {
    yield {
      ...{ severity: "error", subject },
      problem: `it delivers nothing: ${unacknowledged} messages wait for an acknowledgement, and more may not`,
      advice:
        "its clients must acknowledge what they are done with; max_ack_pending says how many may wait",
    };
  }
  const again = consumer.integer("num_redelivered", 0);
  if (again > 0) {
    yield {
      ...{ severity: "warning", subject },
      problem: `${again} messages were delivered more than once and are not done yet`,
      advice: "its clients fail on them, or take longer than ack_wait: a max_deliver ends it",
    };
  }
  const waiting = consumer.integer("num_pending", 0);
  const last = timeIn(inside(consumer, "delivered"), "last_active");
  const idle = wallMillis - (last ?? timeIn(consumer, "created") ?? wallMillis);
  const isAsked = consumer.integer("num_waiting", 0) > 0 || consumer.boolean("push_bound", false);
  if (waiting > 0 && !isAsked && idle > idleMillis) {
    yield {
      ...{ severity: "warning", subject },
      problem: `nobody has asked for its ${waiting} messages for ${goDuration(Math.round(idle) * nanosPerMilli)}`,
      advice:
        "start its clients, or delete it: a stream of interest or of work keeps messages for it",
    };
  }
}
