// Reads all that the JetStream API reveals about a stream, as a flat table of values, and compares
// two such tables.

import type { ApiSession, Json } from "../../support/nats-stores/api-session.ts";

/**
 * Values by path, such as "config.max_age", "messages.7.subject" or
 * "consumers.c0.delivered.stream_seq".
 */
export type Snapshot = ReadonlyMap<string, unknown>;

export interface Mismatch {
  readonly path: string;
  readonly expected: unknown;
  readonly actual: unknown;
}

export async function takeSnapshot(session: ApiSession, name: string): Promise<Snapshot> {
  const { config, created, state } = await session.require(`STREAM.INFO.${name}`);
  const { messages, first_seq, last_seq, num_subjects, num_deleted } = state;
  const values = new Map<string, unknown>();
  flatten(values, "config", config);
  flatten(values, "created", created);
  const stored: Json[] = [];
  for (let seq = first_seq, left = messages; left > 0; left--) {
    const { message } = await session.require(`STREAM.MSG.GET.${name}`, { seq, next_by_subj: ">" });
    const { subject, data, time, hdrs } = message;
    flatten(values, `messages.${message.seq}`, { subject, data, time, headers: headersOf(hdrs) });
    stored.push(message);
    seq = message.seq + 1;
  }
  // A mirror skips the sequences of filtered messages whenever it reconnects, so its messages alone
  // say where it ends.
  const end = config.mirror ? (stored.at(-1)?.seq ?? 0) : last_seq;
  const gaps = config.mirror ? {} : { first_seq: Math.max(first_seq, 1), num_deleted };
  flatten(values, "state", { messages, last_seq: end, num_subjects, ...gaps });
  for (const consumer of (await session.require(`CONSUMER.LIST.${name}`)).consumers) {
    const { ts, cluster, pause_remaining, num_waiting, oldest_unfinished, ...lasting } = consumer;
    // Servers skip removed and filtered messages at different times, so a position is compared by
    // the messages that follow it.
    for (const position of [lasting.delivered, lasting.ack_floor]) {
      const following = stored.filter(
        ({ seq, subject }) => seq > position.stream_seq && passesFilter(lasting.config, subject),
      );
      position.following = following.length;
      position.stream_seq =
        following[0]?.seq ?? (position.stream_seq > last_seq ? position.stream_seq + 1 : "end");
    }
    // A mirror or source acknowledges at its own pace.
    const isFeed = lasting.config.ack_policy === "flow_control";
    flatten(values, `consumers.${consumer.name}`, isFeed ? { config: lasting.config } : lasting);
  }
  return values;
}

/** The estates' filters select only by the last token. */
function passesFilter(config: Json, subject: string): boolean {
  const filters: string[] = config.filter_subjects ?? [config.filter_subject ?? "*"];
  return filters.some((filter) =>
    ["*", subject.split(".").at(-1)].includes(filter.split(".").at(-1)),
  );
}

/**
 * The origin's `num_pending` can be stale. The target may instead report the number that the
 * origin's messages give.
 */
export function isRecount(expected: Snapshot, { path, actual }: Mismatch): boolean {
  return (
    path.endsWith(".num_pending") &&
    actual === expected.get(path.replace("num_pending", "delivered.following"))
  );
}

export function mismatchesOf(expected: Snapshot, actual: Snapshot): readonly Mismatch[] {
  return [...new Set([...expected.keys(), ...actual.keys()])]
    .map((path) => ({ path, expected: expected.get(path), actual: actual.get(path) }))
    .filter((pair) => pair.expected !== pair.actual);
}

export function requireNone(title: string, mismatches: readonly Mismatch[]): void {
  const lines = mismatches.map(({ path, expected, actual }) =>
    `  ${path}: ${actual} instead of ${expected}`.slice(0, 200),
  );
  if (lines.length > 0) {
    throw new Error([`${title}: ${lines.length} differences`, ...lines.slice(0, 12)].join("\n"));
  }
}

/** Leaves out the server's version in the metadata, and the times of a consumer's last activity. */
function flatten(values: Map<string, unknown>, path: string, value: Json): void {
  if (typeof value !== "object" || value === null) {
    values.set(path, value);
    return;
  }
  for (const [key, inner] of Object.entries(value)) {
    if (!key.startsWith("_nats.") && key !== "last_active") {
      flatten(values, `${path}.${key}`, inner);
    }
  }
}

/**
 * Leaves out the headers that the manual says every move drops. Each field of Nats-Stream-Source is
 * a value of its own.
 */
function headersOf(encoded = ""): object {
  const headers: Record<string, string[]> = {};
  for (const line of Buffer.from(encoded, "base64").toString().split("\r\n").slice(1, -2)) {
    const name = line.slice(0, line.indexOf(":"));
    const value = line.slice(name.length + 1).trimStart();
    if (!/^Nats-(?:Expected|Batch)-/.test(name)) {
      headers[name] = (headers[name] ?? []).concat(
        name === "Nats-Stream-Source" ? value.split(" ") : value,
      );
    }
  }
  return headers;
}
