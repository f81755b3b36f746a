// Writes a replica's consumers to disk in the unreplicated format, in which each consumer is
// recovered from its own files.

import { forEachInBatches, type Gradual } from "../../base/gradual.ts";
import { utf8Bytes } from "../../base/text.ts";
import { decodeConsumerDescription } from "../consumer/config/consumer-config-json.ts";
import type { StateJournal } from "../store/state-journal.ts";
import type { Stores, StreamLocation } from "../store/stores.ts";
import { consumerChange } from "./log/entry-layout.ts";
import { type ConsumerEntry, readEntry } from "./log/entry-reader.ts";

type OverTurns = (work: Gradual<void>) => Promise<void>;
type Decoded = ReturnType<typeof readEntry>;
/** Resolves to the failure, or to null. */
type Outcome = Promise<string | null>;

/**
 * Replaces the stream's stored consumers with those in `entries`. Returns null once all are
 * durable, otherwise the failure.
 */
export async function writeConsumers(
  stores: Stores,
  location: StreamLocation,
  entries: readonly Uint8Array[],
  overTurns: OverTurns,
): Promise<string | null> {
  const found = stores
    .find(location.account)
    .find((one) => one.location.stream === location.stream);
  const failure = await runAll(
    found?.consumers ?? [],
    overTurns,
    ({ name }) => new Promise((resolve) => stores.removeConsumer(location, name, resolve)),
  );
  // Direct consumers feed mirrors and sources, which recreate them. A configuration precedes its
  // consumer's state.
  const direct: Set<string> = new Set();
  const writeUnlessDirect = (bytes: Uint8Array): Outcome => {
    const entry = readEntry(bytes);
    if (entry?.kind === "consumer" && (direct.has(entry.name) || isDirect(entry))) {
      direct.add(entry.name);
      return Promise.resolve(null);
    }
    return write(stores, location, entry);
  };
  return failure ?? runAll(entries, overTurns, writeUnlessDirect);
}

/** Starts the operations over several turns, and returns the first failure when all have ended. */
async function runAll<Item>(
  items: Iterable<Item>,
  overTurns: OverTurns,
  start: (item: Item) => Outcome,
): Outcome {
  const outcomes: Outcome[] = [];
  await overTurns(forEachInBatches(items, 1, (item) => outcomes.push(start(item))));
  return (await Promise.all(outcomes)).find((failure) => failure !== null) ?? null;
}

function isDirect({ change, bytes }: ConsumerEntry): boolean {
  const description =
    change === consumerChange.configured ? decodeConsumerDescription(bytes) : null;
  return description?.ok === true && description.value.config.direct;
}

/**
 * Entries contain configurations and states in their on-disk format, so the bytes are written
 * unchanged.
 */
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
  return replaceJournal(stores.openConsumer(location, name), bytes.slice());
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
