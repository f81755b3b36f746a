// Checks the /jsz details of one stream and its consumers, and reports problems.

import type { Fields } from "../base/decode.ts";
import { goDuration } from "../base/go-time.ts";
import { nanosPerMilli, nanosPerSecond } from "../base/time-units.ts";
import { type Diagnostic, formatRanges } from "./diagnostic.ts";
import { inside, objectsIn, timeIn } from "./page-fields.ts";

const nearLimit = 0.9;
const silentSeconds = 30;
const idleMillis = 10 * 60 * 1000;

export function* examineStream(
  account: string,
  stream: Fields,
  wallMillis: number,
): Iterable<Diagnostic> {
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

function* examineState(stream: Fields, subject: string): Iterable<Diagnostic> {
  const [state, config] = [inside(stream, "state"), inside(stream, "config")];
  const lost = inside(state, "lost").array("msgs");
  if (lost.length > 0) {
    yield {
      severity: "error",
      subject,
      problem: `${lost.length} messages are lost to damaged files: ${formatRanges(lost.map(Number))}`,
      advice: "restore them from a backup, a mirror or another replica, and check the disk",
    };
  }
  const limits = [
    ["messages", state.number("messages", 0), config.number("max_msgs", -1)],
    ["bytes", state.number("bytes", 0), config.number("max_bytes", -1)],
  ] as const;
  for (const [what, has, max] of limits) {
    if (config.string("discard", "old") === "new" && max > 0 && has > max * nearLimit) {
      yield {
        severity: "warning",
        subject,
        problem: `it holds ${has} of at most ${max} ${what}, and rejects new messages at the limit`,
        advice: "make sure that its consumers keep up, or raise the limit",
      };
    }
  }
}

function* examineIntegrity(integrity: Fields, subject: string): Iterable<Diagnostic> {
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

function* examineReplicas(stream: Fields, subject: string): Iterable<Diagnostic> {
  const cluster = inside(stream, "cluster");
  if (cluster.has("raft_group") && cluster.string("leader", "") === "") {
    yield {
      severity: "error",
      subject,
      problem: "it has no leader and cannot accept messages",
      advice:
        "a quorum (more than half) of its replicas must be running and able to reach each other",
    };
  }
  for (const replica of objectsIn(cluster, "replicas")) {
    const server = replica.string("name", "");
    const isOffline = replica.boolean("offline", false);
    if (isOffline || !replica.boolean("current", true)) {
      const lag = replica.integer("lag", 0);
      yield {
        severity: "warning",
        subject,
        problem: `its replica on ${server} is ${isOffline ? "unreachable" : `${lag} entries behind`}`,
        advice: isOffline
          ? "start that server, or move the replica to another server"
          : "no action is needed: the replica catches up automatically",
      };
    }
  }
}

function* examineOrigin(origin: Fields, subject: string): Iterable<Diagnostic> {
  const name = origin.string("name", "");
  const error = inside(origin, "error").string("description", "");
  const active = origin.number("active", 0);
  const isSilent = active < 0 || active > silentSeconds * nanosPerSecond;
  if (error !== "" || isSilent) {
    const since =
      active < 0 ? "has never responded" : `has been silent for ${goDuration(Math.round(active))}`;
    yield {
      severity: "warning",
      subject,
      problem:
        error === "" ? `its origin stream ${name} ${since}` : `its origin stream ${name}: ${error}`,
      advice:
        "check that the origin stream exists and is reachable through the configured accounts, domains and leaf nodes",
    };
  }
}

function* examineConsumer(
  consumer: Fields,
  subject: string,
  wallMillis: number,
): Iterable<Diagnostic> {
  const config = inside(consumer, "config");
  const max = config.integer("max_ack_pending", -1);
  const unacknowledged = consumer.integer("num_ack_pending", 0);
  if (max > 0 && unacknowledged >= max) {
    yield {
      severity: "error",
      subject,
      problem: `delivery is stalled: ${unacknowledged} messages are unacknowledged, which is the limit`,
      advice:
        "its clients must acknowledge the messages they have processed; max_ack_pending sets the limit",
    };
  }
  const again = consumer.integer("num_redelivered", 0);
  if (again > 0) {
    yield {
      severity: "warning",
      subject,
      problem: `${again} messages were redelivered and are still unacknowledged`,
      advice:
        "its clients fail to process them or take longer than ack_wait; set max_deliver to limit redeliveries",
    };
  }
  const waiting = consumer.integer("num_pending", 0);
  const last = timeIn(inside(consumer, "delivered"), "last_active");
  const idle = wallMillis - (last ?? timeIn(consumer, "created") ?? wallMillis);
  const isAsked = consumer.integer("num_waiting", 0) > 0 || consumer.boolean("push_bound", false);
  if (waiting > 0 && !isAsked && idle > idleMillis) {
    yield {
      severity: "warning",
      subject,
      problem: `no client has requested its ${waiting} pending messages for ${goDuration(Math.round(idle) * nanosPerMilli)}`,
      advice:
        "start its clients, or delete the consumer: an interest or work queue stream retains messages for it",
    };
  }
}
