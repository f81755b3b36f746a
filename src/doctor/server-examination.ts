// Diagnoses a running server through its monitoring port. Midge runs the checks itself, for its
// whole cluster. For nats-server and earlier releases, the same checks run here on the responses of
// the standard endpoints.

import { nanosPerMilli } from "../base/time-units.ts";
import { trimEnd } from "../base/trim.ts";
import { isExposed } from "../config/options/listen-options.ts";
import { Fields, parseJsonObject } from "../formats/json-fields.ts";
import { metadataSettings } from "../formats/metadata-settings.ts";
import { type ConsumerSample, checkConsumer } from "../monitor/diagnosis/consumer-checks.ts";
import { type Diagnostic, type Finding, readFindings } from "../monitor/diagnosis/diagnostic.ts";
import { memoryNote } from "../monitor/diagnosis/memory-checks.ts";
import { inside, objectsIn, timeIn } from "../monitor/diagnosis/page-fields.ts";
import {
  checkCertificate,
  checkConnections,
  checkHealth,
  checkRoutes,
  checkStorage,
  openListener,
} from "../monitor/diagnosis/server-checks.ts";
import {
  checkLeader,
  checkReplicaFiles,
  type FollowerSample,
  leaderless,
  type OriginSample,
} from "../monitor/diagnosis/stream-checks.ts";
import type { HttpClient } from "../ports/http-client.ts";

const timeoutMillis = 30_000;
const maxReplyBytes = 512 * 1024 * 1024;

/** Rejects if the server does not respond. */
export async function* examineServer(
  client: HttpClient,
  url: string,
  wallMillis: number,
): AsyncGenerator<Diagnostic> {
  const get = async (path: string): Promise<Fields | string> => {
    const options = { timeoutMillis, maxBytes: maxReplyBytes, tls: null };
    const { body, status } = await client.get(`${trimEnd(url, "/")}${path}`, options);
    const parsed = parseJsonObject(body);
    return parsed.ok
      ? new Fields(parsed.value)
      : `${path} returned status ${status} without a JSON body`;
  };
  const page = async (path: string): Promise<Fields> => {
    const response = await get(path);
    if (typeof response === "string") {
      throw new Error(response);
    }
    return response;
  };
  const cluster = await get("/dashboard/cluster");
  if (typeof cluster !== "string" && cluster.has("findings")) {
    yield* readFindings(cluster);
    return;
  }
  const varz = await page("/varz");
  yield* checkHealth(await page("/healthz?details=true"));
  yield* checkConnections(varz);
  const listen = { host: varz.string("host", "localhost"), port: varz.integer("port", 0) };
  if (isExposed(listen) && !varz.boolean("auth_required", false)) {
    yield openListener("client", listen.host);
  }
  yield* checkCertificate("certificate", timeIn(varz, "tls_cert_not_after"), wallMillis);
  yield* checkRoutes(varz);
  yield* checkStorage(varz);
  const jsz = await page("/jsz?consumers=true&config=true&limit=100000");
  for (const account of objectsIn(jsz, "account_details")) {
    for (const stream of objectsIn(account, "stream_detail")) {
      yield* checkStreamDetail(account.string("name", ""), stream, wallMillis);
    }
  }
}

/** Adds what the responding server uses its memory for to the results of `examineServer`. */
export async function* examineServerAndMemory(
  client: HttpClient,
  url: string,
  wallMillis: number,
): AsyncGenerator<Diagnostic> {
  yield* examineServer(client, url, wallMillis);
  const options = { timeoutMillis, maxBytes: maxReplyBytes, tls: null };
  yield* memoryNote((await client.get(`${trimEnd(url, "/")}/metrics?limit=1`, options)).body);
}

/** Runs the stream and consumer checks on one entry of `stream_detail` in a /jsz response. */
function* checkStreamDetail(
  account: string,
  stream: Fields,
  wallMillis: number,
): Iterable<Finding> {
  const named = { account, name: stream.string("name", "") };
  const [state, config] = [inside(stream, "state"), inside(stream, "config")];
  const [cluster, integrity] = [inside(stream, "cluster"), inside(stream, "integrity")];
  yield* checkReplicaFiles(named, {
    lostSequences: inside(state, "lost").array("msgs").map(Number),
    damagedSegments: integrity.integer("damaged_segments", 0),
    divergentMessages: integrity.integer("divergent_messages", 0),
    repairedMessages: integrity.integer("repaired_messages", 0),
  });
  if (cluster.has("raft_group") && cluster.string("leader", "") === "") {
    yield leaderless(named);
  }
  const origins = stream.has("mirror") ? [inside(stream, "mirror")] : objectsIn(stream, "sources");
  const discardsNew = config.string("discard", "old") === "new";
  yield* checkLeader(named, {
    rejectsWhenFull: discardsNew,
    messages: state.number("messages", 0),
    maxMessages: config.number("max_msgs", -1),
    bytes: state.number("bytes", 0),
    maxBytes: config.number("max_bytes", -1),
    followers: Array.from(objectsIn(cluster, "replicas"), followerSample),
    origins: Array.from(origins, originSample),
  });
  for (const consumer of objectsIn(stream, "consumer_detail")) {
    yield* checkConsumer(named, consumerSample(consumer, discardsNew, wallMillis), wallMillis);
  }
}

function followerSample(replica: Fields): FollowerSample {
  const state = replica.boolean("current", true) ? "current" : "lagging";
  return {
    server: replica.string("name", ""),
    state: replica.boolean("offline", false) ? "unreachable" : state,
    lag: replica.integer("lag", 0),
  };
}

function originSample(origin: Fields): OriginSample {
  return {
    name: origin.string("name", ""),
    error: inside(origin, "error").string("description", ""),
    silentNanos: origin.number("active", 0),
  };
}

function consumerSample(
  consumer: Fields,
  discardsNew: boolean,
  wallMillis: number,
): ConsumerSample {
  const config = inside(consumer, "config");
  const lastDelivery = timeIn(inside(consumer, "delivered"), "last_active");
  return {
    name: consumer.string("name", ""),
    settings: {
      hasMaxDeliver: config.integer("max_deliver", -1) > 0,
      hasDeadLetterSubject: inside(config, "metadata").has(metadataSettings.deadLetterSubject.key),
      discardsNew,
    },
    maxAckPending: config.integer("max_ack_pending", -1),
    ackPending: consumer.integer("num_ack_pending", 0),
    redelivered: consumer.integer("num_redelivered", 0),
    pending: consumer.integer("num_pending", 0),
    hasClient: consumer.integer("num_waiting", 0) > 0 || consumer.boolean("push_bound", false),
    isPaused: consumer.boolean("paused", false),
    lastDeliveryMillis: lastDelivery ?? timeIn(consumer, "created") ?? wallMillis,
    lastAckMillis: timeIn(inside(consumer, "ack_floor"), "last_active") ?? 0,
    oldestPending: oldestPendingOf(consumer, lastDelivery ?? 0),
    deadLetterProblem: "",
  };
}

/** Estimates from the totals, because /jsz does not list unacknowledged messages. */
function oldestPendingOf(
  consumer: Fields,
  lastDeliveryMillis: number,
): ConsumerSample["oldestPending"] {
  const ackPending = consumer.integer("num_ack_pending", 0);
  const sequenceAt = (name: string): number => inside(consumer, name).number("consumer_seq", 0);
  const sinceFloor = sequenceAt("delivered") - sequenceAt("ack_floor");
  return ackPending === 0
    ? null
    : {
        sinceMillis: lastDeliveryMillis,
        ackWaitMillis: inside(consumer, "config").number("ack_wait", 0) / nanosPerMilli,
        deliveries: consumer.integer("num_redelivered", 0) > 0 ? sinceFloor / ackPending : 1,
      };
}
