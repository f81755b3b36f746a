// Serves the requests that list and delete an account's persistent sessions. One server of the
// cluster replies to each.

import { compareText } from "../../base/text.ts";
import { bigNanosPerMilli } from "../../base/time-units.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import type { PassingMessage } from "../../broker/message.ts";
import { goTime } from "../../formats/go-time.ts";
import { Fields, parseJsonObject } from "../../formats/json-fields.ts";
import { internalPrefix } from "../message/topics.ts";
import { qosIn } from "../packet/codes.ts";
import type { LogReader } from "./log-reader.ts";
import type { LogWriter } from "./log-writer.ts";
import { expiresAtMillis, keepsOnlyWill, type StoredSession } from "./stored-session.ts";

/** The most sessions in one reply. */
export const maxListedSessions = 1024;
const defaultLimit = 256;
const listedSubscriptions = 100;
/** A list ends early at about this size, so that the reply stays below the default max_payload. */
const listBytes = 512 * 1024;
/** The most requests that may wait for the session log. */
export const maxPendingSessionRequests = 1024;

const prefix = `${internalPrefix}API.SESSION.`;

export interface SessionApiDeps {
  readonly client: InternalClient;
  readonly reader: LogReader;
  readonly writer: LogWriter;
}

type Respond = (body: object) => void;

export function serveSessionApi(deps: SessionApiDeps): Disposable {
  let pending = 0;
  const deliver = (message: PassingMessage): void => {
    const { reply, subject } = message;
    const parsed = parseJsonObject(message.bodyText().trim() || "{}");
    const respond: Respond = (body) => {
      pending -= 1;
      if (reply !== "") {
        deps.client.publish(reply, JSON.stringify(body));
      }
    };
    pending += 1;
    if (pending > maxPendingSessionRequests) {
      respond(failure(429, "too many requests"));
    } else if (!parsed.ok) {
      respond(failure(400, "invalid JSON"));
    } else if (subject === `${prefix}LIST`) {
      list(deps, new Fields(parsed.value), respond);
    } else if (subject === `${prefix}DELETE`) {
      remove(deps, new Fields(parsed.value), respond);
    } else {
      respond(failure(404, "unknown request"));
    }
  };
  return deps.client.subscribe(`${prefix}*`, { deliver }, "_midge_mqtt_");
}

function failure(code: number, description: string): object {
  return { error: { code, description } };
}

function list({ reader, writer }: SessionApiDeps, fields: Fields, respond: Respond): void {
  const offset = Math.max(0, fields.integer("offset", 0));
  const limit = Math.min(
    Math.max(0, fields.integer("limit", 0)) || defaultLimit,
    maxListedSessions,
  );
  const start = fields.string("prefix", "").slice(0, 0xffff);
  if (fields.problem !== null) {
    respond(failure(400, fields.problem));
    return;
  }
  const onDone = (): void => {
    const all = reader.state.sessions;
    const listed = all
      .values()
      .filter((one) => one.client.startsWith(start) && !keepsOnlyWill(one));
    const ids = Array.from(listed, ({ client }) => client).sort(compareText);
    const sessions: object[] = [];
    let bytes = 0;
    for (const session of ids.slice(offset, offset + limit).flatMap((id) => all.get(id) ?? [])) {
      if (bytes < listBytes) {
        sessions.push(describe(session, writer.defaultExpirySeconds));
        bytes += JSON.stringify(sessions.at(-1)).length;
      }
    }
    respond({ total: ids.length, offset, limit, sessions });
  };
  writer.submit({ operation: null, onDone });
}

function describe(session: StoredSession, defaultSeconds: number | undefined): object {
  const { owner, subscriptions, queue } = session;
  const time = (millis: number): string | undefined =>
    owner === null && Number.isFinite(millis)
      ? goTime(BigInt(millis) * bigNanosPerMilli)
      : undefined;
  const listed = subscriptions.values().take(listedSubscriptions);
  return {
    client_id: session.client,
    connected: owner !== null,
    server: owner?.serverName,
    disconnected_at: time(session.detachedAtMillis),
    expires_at: time(expiresAtMillis(session, defaultSeconds)),
    subscriptions: Array.from(listed, ({ filter, options }) => ({
      filter,
      qos: qosIn(options),
    })),
    num_subscriptions: subscriptions.size,
    queued_messages: queue.size,
    queued_bytes: queue.bytes,
    dropped_messages: session.dropped,
  };
}

function remove({ reader, writer }: SessionApiDeps, fields: Fields, respond: Respond): void {
  const client = fields.string("client_id", "").slice(0, 0x10000);
  if (client === "") {
    respond(failure(400, "client_id is required"));
    return;
  }
  let exists = false;
  writer.submit({
    operation: { kind: "remove", client },
    isNeeded: () => {
      exists = reader.state.sessions.has(client);
      return exists;
    },
    onDone: (isStored) => {
      const success = exists ? { success: true } : failure(404, "session not found");
      respond(isStored ? success : failure(503, "the session log could not be written"));
    },
  });
}
