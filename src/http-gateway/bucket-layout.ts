// Finds the subjects of a bucket. They contain its name, except in a mirror, which stores the
// subjects of its origin and accepts no writes.

import { Fields } from "../formats/json-fields.ts";
import { mirrorConfigOf } from "./account-streams.ts";
import type { Call } from "./call.ts";
import type { CallerConnection } from "./caller-connection.ts";
import { asFailure, HttpFailure, hasStatus, noResponders } from "./http-failure.ts";
import { fieldsAt } from "./jetstream-api.ts";
import { parameters } from "./parameters.ts";

const maxMirrorDepth = 8;
/** A session that keeps reading missing keys looks a bucket up only this often. */
const lookupMillis = 1000;

export interface Bucket {
  readonly streamPrefix: string;
  readonly name: string;
}

export interface Layout {
  /** The bucket's name in the stored subjects. */
  readonly stored: string;
  /** The bucket that accepts writes. */
  readonly origin: string;
  /** The API prefix of an origin in another domain or account, with a final dot, or "". */
  readonly originApi: string;
}

/** For each session, the stream that it last found not to be a mirror. */
const lastOrdinary: WeakMap<CallerConnection, { stream: string; untilMillis: number }> =
  new WeakMap();

export async function layoutOf(call: Call, { streamPrefix, name }: Bucket): Promise<Layout> {
  let [origin, api] = [name, ""];
  let renamed: string | undefined;
  for (let depth = 0; depth < maxMirrorDepth && api === ""; depth++) {
    const mirror = await mirrorConfigOf(call, streamPrefix + origin);
    const stream = mirror.string("name", "");
    const next = stream.startsWith(streamPrefix) ? stream.slice(streamPrefix.length) : stream;
    if (!parameters.bucket.accepts(next)) {
      break;
    }
    renamed ??= mirror
      .array("subject_transforms")
      .map(
        (transform) =>
          fieldsAt(new Fields({ transform }), "transform").string("dest", "").split(".")[1] ?? "",
      )
      .find(parameters.bucket.accepts);
    origin = next;
    api = fieldsAt(mirror, "external").string("api", "");
  }
  return { stored: renamed ?? origin, origin, originApi: api && `${api}.` };
}

/**
 * Runs an operation as in an ordinary bucket, which needs no lookup. If it fails as it would in a
 * mirror, and the bucket is one, the operation is repeated with the mirror's layout.
 */
export async function withLayout<Value>(
  call: Call,
  bucket: Bucket,
  operation: (layout: Layout) => Promise<Value>,
): Promise<Value> {
  const { name } = bucket;
  try {
    return await operation({ stored: name, origin: name, originApi: "" });
  } catch (error) {
    const failure = asFailure(error);
    const isMissing = failure.status === 404 && failure.details.code === undefined;
    const isDenied = failure.status === 403 && !failure.mayBeStored;
    const layout =
      isMissing || isDenied || failure === noResponders
        ? await mirrorLayout(call, bucket).catch(asFailure)
        : null;
    if (layout === null || layout instanceof HttpFailure) {
      throw isMissing ? (layout ?? failure) : failure;
    }
    // A second denial would reveal the origin's name.
    return operation(layout).catch((next: unknown) =>
      Promise.reject(isDenied && hasStatus(next, 403) ? failure : next),
    );
  }
}

/** Returns null for an ordinary bucket. */
async function mirrorLayout(call: Call, bucket: Bucket): Promise<Layout | null> {
  const stream = bucket.streamPrefix + bucket.name;
  const now = call.host.clock.monotonicMillis();
  const last = lastOrdinary.get(call.connection);
  if (last?.stream === stream && now < last.untilMillis) {
    return null;
  }
  const layout = await layoutOf(call, bucket);
  if (layout.origin !== bucket.name || layout.originApi !== "") {
    return layout;
  }
  lastOrdinary.set(call.connection, { stream, untilMillis: now + lookupMillis });
  return null;
}
