// Opens a store directory as the server would at startup, and reports what is unreadable or lost
// and what to do about it. It uses a disk wrapper that discards writes, so the files are not
// modified.

import { atOnce } from "../base/gradual.ts";
import { plural } from "../base/plural.ts";
import { DiskError, failureOf } from "../base/server-error.ts";
import type { JetStreamOptions } from "../config/options/jetstream-options.ts";
import { friendlyBytes } from "../config/syntax/quantity.ts";
import { natsServerStoreProblem } from "../jetstream/public/engine.ts";
import { type MessageStore, type StreamConfig, tierConfigOf } from "../jetstream/public/status.ts";
import {
  backlogOf,
  decodeConsumerDescription,
  decodeStreamDescription,
  type FoundConsumer,
  type FoundStream,
  findDamage,
  openStore,
} from "../jetstream/public/store-inspection.ts";
import type { Stores } from "../jetstream/public/stores.ts";
import { type Diagnostic, formatRanges } from "../monitor/diagnosis/diagnostic.ts";
import { checkAsideData } from "../monitor/diagnosis/disk-checks.ts";
import type { Host } from "../ports/host.ts";
import type { AdjustableLog } from "../ports/log.ts";
import { clusterEnding } from "../server/jetstream-settings.ts";
import { openStores } from "../server/jetstream-stores.ts";
import { treeBytes } from "../storage/file/tree-size.ts";
import { UntouchedDisk } from "../storage/file/untouched-disk.ts";

/** Every store has this file. */
const lockName = ".lock";
const cleanName = ".clean";
const fullShare = 0.95;
const restoreAdvice =
  "restore them from a backup (nats stream restore), a mirror, or this stream's origin stream";

export interface StoreToExamine {
  /** The JetStream store directory. */
  readonly directory: string;
  /** Provides the encryption settings. */
  readonly options: JetStreamOptions;
  /** Read every message, not only what startup reads. */
  readonly isThorough: boolean;
}

/** Throws DiskError unless the directory contains a Midge store. */
export function requireOwnStore({ disk }: Host, directory: string): void {
  const problem = natsServerStoreProblem(disk, directory);
  if (problem !== null) {
    throw new DiskError("EINVAL", problem);
  }
  if (!disk.exists(`${directory}/${lockName}`)) {
    throw new DiskError("ENOENT", "no Midge store found");
  }
}

/** Throws DiskError if the directory cannot be opened or a server is using it. */
export async function* examineStore(
  host: Host,
  { directory, options, isThorough }: StoreToExamine,
): AsyncGenerator<Diagnostic> {
  const { clock, timers, random, checksumModule, xxh64, ciphers, compression, memory } = host;
  const disk = new UntouchedDisk(host.disk);
  const logged: Diagnostic[] = [];
  const log = collectingLog(logged);
  const opened: { stores: Stores | null } = { stores: null };
  const stores = openStores({
    host: { clock, timers, random, checksumModule, xxh64, ciphers, compression, memory, disk, log },
    options: { ...options, isInMemory: false, scrubRate: 0 },
    directory,
    wake: () => timers.endOfTurn(() => opened.stores?.commitTurn()),
  });
  opened.stores = stores;
  yield* examineVolume(host, directory);
  for (const found of stores.find()) {
    const own = await Array.fromAsync(examineStream(stores, found, isThorough));
    yield* own;
    // If the stream already has an error, the lines logged while opening it are only details of
    // that error.
    const isReported = own.some(({ severity }) => severity === "error");
    const { account, stream } = found.location;
    for (const line of logged.splice(0)) {
      const severity = isReported ? "note" : line.severity;
      yield { ...line, severity, subject: `stream '${account} > ${stream}'` };
    }
    // End the turn, so that operations waiting for a sync complete.
    await new Promise<void>((resolve) => timers.endOfTurn(resolve));
  }
  const deleted = stores.status.deletions?.streams ?? 0;
  if (deleted > 0) {
    const problem = `the objects of ${plural(deleted, "deleted stream")} may still be in the bucket`;
    yield { severity: "note", subject: "store", problem, advice: "" };
  }
  yield* logged.splice(0);
  await stores.close();
}

function* examineVolume({ disk }: Host, directory: string): Iterable<Diagnostic> {
  const { free, total } = disk.space(directory);
  if (free < total * (1 - fullShare)) {
    yield {
      severity: "warning",
      subject: "disk",
      problem: `only ${friendlyBytes(free)} of ${friendlyBytes(total)} are free`,
      advice:
        "free disk space, or tighten the limits of streams: streams reject new messages when the disk is full",
    };
  }
  const aside = `${directory}${clusterEnding}/aside`;
  yield* checkAsideData({ directory: aside, bytes: atOnce(treeBytes(disk, aside)) });
  if (!disk.exists(`${directory}/${cleanName}`)) {
    yield {
      severity: "note",
      subject: "store",
      problem: "the last shutdown was not clean: the server was killed or lost power",
      advice: "",
    };
  }
}

async function* examineStream(
  stores: Stores,
  found: FoundStream,
  isThorough: boolean,
): AsyncGenerator<Diagnostic> {
  const { location, description } = found;
  const subject = `stream '${location.account} > ${location.stream}'`;
  const read = description === null ? null : decodeStreamDescription(description);
  if (!read?.ok) {
    yield {
      severity: "error",
      subject,
      problem: `its stored configuration cannot be read${read ? `: ${read.refusal}` : ""}`,
      advice:
        "if the store is encrypted, -c must name a server configuration with its key; otherwise restore `meta` from a backup of the stream's directory",
    };
    return;
  }
  if (read.value.config.storage === "file") {
    yield* examineMessages(stores, found, read.value.config, subject, isThorough);
  }
  for (const consumer of found.consumers) {
    const about = `consumer '${location.account} > ${location.stream} > ${consumer.name}'`;
    yield* examineConsumer(stores, found, consumer, about);
  }
}

async function* examineMessages(
  stores: Stores,
  { location }: FoundStream,
  config: StreamConfig,
  subject: string,
  isThorough: boolean,
): AsyncGenerator<Diagnostic> {
  const opened: { store: MessageStore | null } = { store: null };
  const failure = failureOf(() => {
    opened.store = openStore(stores, location.account, config);
  });
  const { store } = opened;
  if (store === null) {
    yield unreadable(subject, failure?.message ?? "");
    return;
  }
  const { lost, hasReadErrors, unindexed } = findDamage(store, isThorough);
  if (lost.length > 0) {
    yield {
      severity: "error",
      subject,
      problem: `${lost.length} of its messages ${lost.length === 1 ? "is" : "are"} lost to damaged files: ${formatRanges(lost)}`,
      advice: restoreAdvice,
    };
  }
  if (unindexed > 0) {
    yield {
      severity: "error",
      subject,
      problem: `the local index of ${plural(unindexed, "object")} is missing or damaged, so its messages were not examined`,
      advice: "start the server with access to the bucket, and it downloads the index again",
    };
  } else if (store.failure !== null || hasReadErrors) {
    yield unreadable(subject, store.failure ?? "the disk returned read errors");
  }
  if (store.failure === null && tierConfigOf(config) !== null) {
    yield* examineTier(store, subject);
  }
  await store.close();
}

/** Uses only the local files, so it cannot find damage in the bucket. */
function* examineTier(store: MessageStore, subject: string): Iterable<Diagnostic> {
  const { tier } = store;
  if (tier === undefined) {
    return;
  }
  const { messages, bytes } = backlogOf(store, tier);
  const parts = [
    `${friendlyBytes(tier.localBytes)} local`,
    `${friendlyBytes(tier.remoteBytes)} in ${plural(tier.objects.length, "object")} (not examined)`,
    `${plural(messages, "message")} (${friendlyBytes(bytes)}) not uploaded`,
  ];
  yield { severity: "note", subject, problem: `it is tiered: ${parts.join(", ")}`, advice: "" };
  const erasures = tier.pendingErasures.countBetween(0, tier.uploadedSequence);
  if (erasures > 0) {
    yield {
      severity: "warning",
      subject,
      problem: `${plural(erasures, "erased message is", "erased messages are")} still in the bucket`,
      advice: "start the server with access to the bucket, and it completes the erasure",
    };
  }
}

function unreadable(subject: string, reason: string): Diagnostic {
  return {
    severity: "error",
    subject,
    problem: `its messages cannot be read: ${reason}`,
    advice: "copy the directory while it is still readable, and check the disk (dmesg, smartctl)",
  };
}

async function* examineConsumer(
  stores: Stores,
  { location }: FoundStream,
  { name, description }: FoundConsumer,
  subject: string,
): AsyncGenerator<Diagnostic> {
  const read = description === null ? null : decodeConsumerDescription(description);
  if (!read?.ok) {
    yield {
      severity: "error",
      subject,
      problem: `its stored configuration cannot be read${read ? `: ${read.refusal}` : ""}`,
      advice: "delete and recreate the consumer; the stream keeps its messages",
    };
    return;
  }
  const journal = stores.openConsumer(location, name);
  if (journal.isDamaged || journal.failure !== null) {
    yield {
      severity: "warning",
      subject,
      problem: `part of its state cannot be read${journal.failure ? `: ${journal.failure}` : ""}`,
      advice:
        "the consumer keeps working, but redelivers some messages that were already acknowledged",
    };
  }
  await journal.close();
}

function collectingLog(logged: Diagnostic[]): AdjustableLog {
  const ignore = (): void => undefined;
  const note =
    (severity: Diagnostic["severity"]) =>
    (text: string): void => {
      logged.push({ severity, subject: "store", problem: text, advice: "" });
    };
  return {
    isDebug: false,
    isTrace: false,
    debug: ignore,
    trace: ignore,
    notice: ignore,
    configure: ignore,
    reopen: () => false,
    warn: note("warning"),
    error: note("error"),
    fatal: note("error"),
  };
}
