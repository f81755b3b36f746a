// Parses the body of a pull request, which is empty, a batch size or a JSON object.

import { utf8Text } from "../../../base/bytes.ts";
import { accepted, type Result, refused } from "../../../base/result.ts";
import { nanosPerMilli } from "../../../base/time-units.ts";
import {
  count,
  decodeText,
  durationNanos,
  flag,
  integer,
  plainText,
  shape,
} from "../../../formats/json-kinds.ts";
import type { PullPriority } from "../../stream/receiver-state.ts";

export interface PullSpec {
  readonly batch: number;
  /** 0 for no limit. */
  readonly maxBytes: number;
  readonly noWait: boolean;
  /** 0 if not set. */
  readonly expiresMillis: number;
  readonly heartbeatMillis: number;
  /** Null if the request was not JSON. */
  readonly priority: PullPriority | null;
}

const plain: PullSpec = {
  batch: 1,
  maxBytes: 0,
  noWait: false,
  expiresMillis: 0,
  heartbeatMillis: 0,
  priority: null,
};

/**
 * The type name is empty because the errors that clients receive for this request do not name a
 * type.
 */
const requestKind = shape("", {
  expires: durationNanos,
  batch: integer,
  max_bytes: integer,
  no_wait: flag,
  idle_heartbeat: durationNanos,
  group: plainText,
  min_pending: count,
  min_ack_pending: count,
  id: plainText,
  priority: integer,
});

const wholeNumber = /^[+-]?\d+$/;
const noBody: Uint8Array = new Uint8Array(0);

/** On failure, contains the text that follows "Bad Request - " in the status. */
export type ParsedPull = Result<PullSpec, string>;

/** Caches the last parsed request, because clients send the same request repeatedly. */
export class PullRequestReader {
  #lastBody: Uint8Array = noBody;
  #last: ParsedPull = accepted(plain);

  read(bytes: Uint8Array, start: number, length: number): ParsedPull {
    if (!this.#isSame(bytes, start, length)) {
      this.#lastBody = bytes.slice(start, start + length);
      this.#last = parsePullRequest(utf8Text(this.#lastBody));
    }
    return this.#last;
  }

  #isSame(bytes: Uint8Array, start: number, length: number): boolean {
    const last = this.#lastBody;
    if (last.length !== length) {
      return false;
    }
    for (let at = 0; at < length; at++) {
      if (last[at] !== bytes[start + at]) {
        return false;
      }
    }
    return true;
  }
}

export function parsePullRequest(body: string): ParsedPull {
  const text = body.trim();
  if (text.startsWith("{")) {
    return parseObject(text);
  }
  const batch = wholeNumber.test(text) ? Number(text) : 1;
  return accepted(Number.isSafeInteger(batch) ? { ...plain, batch } : plain);
}

function parseObject(text: string): ParsedPull {
  const parsed = decodeText(text, requestKind);
  if (!parsed.ok) {
    return parsed;
  }
  const { expires, idle_heartbeat: heartbeat, min_pending, min_ack_pending } = parsed.value;
  const { batch, max_bytes, no_wait, group, id, priority } = parsed.value;
  if (heartbeat > 0n && heartbeat * 2n > expires) {
    return refused("heartbeat value too large");
  }
  return accepted({
    batch,
    maxBytes: max_bytes,
    noWait: no_wait,
    expiresMillis: Number(expires) / nanosPerMilli,
    heartbeatMillis: Math.max(0, Number(heartbeat) / nanosPerMilli),
    priority: { group, minPending: min_pending, minAckPending: min_ack_pending, id, priority },
  });
}
