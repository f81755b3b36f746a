// Writes a replica's consumers to disk in the unreplicated format, in which each consumer is recovered from its own files.

import { utf8Bytes } from "../../base/bytes.ts";
import { decodeConsumerDescription } from "../consumer/config/consumer-config-json.ts";
import type { StateJournal } from "../store/state-journal.ts";
import type { Stores, StreamLocation } from "../store/stores.ts";
import { consumerChange } from "./entry-layout.ts";
import { readEntry } from "./entry-reader.ts";

type Decoded = ReturnType<typeof readEntry>;

/** Replaces the stream's stored consumers with those in `entries`. Returns null once all are durable, otherwise the failure. */
export async function writeConsumers(
  stores: Stores,
  location: StreamLocation,
  entries: readonly Uint8Array[],
): Promise<string | null> {
  const found = stores
    .find(location.account)
    .find((one) => one.location.stream === location.stream);
  const work = (found?.consumers ?? []).map(
    ({ name }) =>
      new Promise<string | null>((resolve) => stores.removeConsumer(location, name, resolve)),
  );
  const failure = firstOf(await Promise.all(work));
  // Direct consumers feed mirrors and sources, which recreate them.
  const decoded = entries.map(readEntry);
  const direct = new Set(decoded.flatMap(directName));
  const kept = decoded.filter((entry) => entry?.kind !== "consumer" || !direct.has(entry.name));
  return failure ?? firstOf(await Promise.all(kept.map((entry) => write(stores, location, entry))));
}

function directName(entry: Decoded): readonly string[] {
  if (entry?.kind !== "consumer" || entry.change !== consumerChange.configured) {
    return [];
  }
  const description = decodeConsumerDescription(entry.bytes);
  return description.ok && description.value.config.direct ? [entry.name] : [];
}

/** Entries hold configurations and states in their on-disk format, so the bytes are written unchanged. */
async function write(
  stores: Stores,
  location: StreamLocation,
  read: Decoded,
): Promise<string | null> {
  if (read?.kind === "origins") {
    return replaceJournal(
      stores.openOrigins(location, "file"),
      utf8Bytes(JSON.stringify(read.state)),
    );
  }
  if (read?.kind !== "consumer") {
    return "the stored state of its consumers is invalid";
  }
  const { name, change, bytes } = read;
  if (change === consumerChange.configured) {
    return new Promise((resolve) => stores.describeConsumer(location, name, bytes, resolve));
  }
  return replaceJournal(stores.openConsumer(location, name, "file"), bytes.slice());
}

/** Closes the journal. Returns null once the state is durable, otherwise the failure. */
export async function replaceJournal(
  journal: StateJournal,
  state: Uint8Array,
): Promise<string | null> {
  journal.takeRecovered();
  journal.replace(state);
  journal.wantDurable();
  await journal.close();
  return journal.failure;
}

function firstOf(failures: readonly (string | null)[]): string | null {
  return failures.find((failure) => failure !== null) ?? null;
}
