// Fills, verifies and opens the copy of one stream. Every step can be repeated after an
// interruption.

import { plural } from "../base/plural.ts";
import { messageOrRethrow } from "../base/server-error.ts";
import { fieldsIn } from "../client/account-survey.ts";
import { parseGoTime } from "../formats/go-time.ts";
import { Fields, type JsonObject } from "../formats/json-fields.ts";
import {
  ConsumerMove,
  consumersWithState,
  movingConsumers,
  resumeConsumers,
} from "./consumer-move.ts";
import { applyRemovals, chooseEnd, compareRange, type Sides, trimCopy } from "./copy-check.ts";
import { duplicatesError, keepsFirstSequence, rereadDifferences } from "./differences.ts";
import type { PlannedStream } from "./migration-plan.ts";
import { batchBytesOf, MirrorFeed, placeholder } from "./mirror-feed.ts";
import { closeOrigin, detachExternalSources, markMoved } from "./origin-fence.ts";
import { migrationError, type StreamInfo, timeNanosOf } from "./side.ts";
import { keepsPositions, positionsOf } from "./source-move.ts";
import {
  type CopyMarker,
  closedMarkerOf,
  copyConfig,
  copyMarkerOf,
  growsWhileClosed,
  isMirror,
  isRestoredWhole,
  localInputNames,
  originalConfig,
  sourcesOf,
} from "./stream-configs.ts";
import {
  expiresBefore,
  lastSequenceUpTo,
  type Message,
  type MessagePages,
  readMessages,
} from "./stream-reader.ts";
import { requireRestorable, restoreStream, withoutSourceIdentity } from "./stream-restore.ts";

/** More than a server stores with each message besides its subject, headers and payload. */
const overheadBytes = 64;
/** Copying fails after this many consecutive attempts that store nothing. */
const maxFailedAttempts = 4;
/** A counter stream is copied again if its sources have appended to it meanwhile. */
const maxFinalRounds = 20;
const progressMillis = 2000;

export interface MoveDeps extends Sides {
  report(line: string): void;
}

/** The methods reject with ServerError. */
export class StreamMove implements Disposable {
  readonly name: string;
  readonly isMirror: boolean;
  readonly republishes: boolean;
  /** The origin has recorded that this copy may open. */
  isCommitted: boolean;
  readonly #deps: MoveDeps;
  readonly #planned: PlannedStream;
  readonly #config: JsonObject;
  readonly #consumers: ConsumerMove;
  #marker: CopyMarker;
  /** Null for a stream that is restored in one piece. */
  #feed: MirrorFeed | null = null;
  #reportedAt: number;
  #sourcePositions: JsonObject | null = null;

  constructor(deps: MoveDeps, planned: PlannedStream) {
    const { stream, copy, stage } = planned;
    this.name = stream.name;
    this.isMirror = isMirror(stream.config);
    this.isCommitted = stage === "committed";
    this.#deps = deps;
    this.#planned = planned;
    this.#config = originalConfig(stream.config);
    this.republishes = Boolean(this.#config["republish"]);
    this.#consumers = new ConsumerMove(deps.target, stream.name);
    this.#reportedAt = deps.target.deps.clock.monotonicMillis();
    this.#marker = (copy && copyMarkerOf(copy.config)) ?? {
      id: deps.target.deps.random.bytes(8).toHex(),
      origin: stream.reply.string("created", ""),
      verified: 0,
    };
  }

  /**
   * Creates the copy or attaches to it. A new copy has its reservation at first, so that a cluster
   * places it where that fits.
   */
  async prepare(): Promise<void> {
    const { target } = this.#deps;
    const { stream, copy } = this.#planned;
    const hasCopy = copy !== null && copyMarkerOf(copy.config) !== null;
    if (!isRestoredWhole(this.#config)) {
      const skipped =
        hasCopy && copy.last > 0 ? 0 : Math.max(0, Math.min(stream.first, stream.last) - 1);
      this.#feed = new MirrorFeed(target, this.name, this.#marker.id, skipped);
      if (hasCopy) {
        await target.update(this.#copyConfig());
      } else {
        // nats-server removes the messages of later consumers without acknowledgements only if the
        // stream was created with its retention.
        const { retention } = this.#config;
        await target.api(`STREAM.CREATE.${this.name}`, { ...this.#copyConfig(true), retention });
      }
    }
  }

  /** Lifts `max_bytes` and interest retention while the copy fills. */
  async liftLimits(): Promise<void> {
    const isLimited = this.#liftsMaxBytes || this.#config["retention"] === "interest";
    if (this.#feed !== null && isLimited) {
      await this.#deps.target.update(this.#copyConfig());
    }
  }

  /** Copies and verifies the messages that the origin has now. */
  async catchUp(): Promise<void> {
    if (this.#feed !== null) {
      await this.#synchronize(await this.#deps.origin.stream(this.name));
    }
  }

  /** Records the progress, so that a later run need not compare those messages again. */
  async save(): Promise<void> {
    const { target, report } = this.#deps;
    if (this.#feed === null) {
      report(`${this.name}: will be copied during the cutover`);
      return;
    }
    await target.update(this.#copyConfig());
    const { messages, last } = await target.stream(this.name);
    report(
      `${this.name}: copied and verified ${plural(messages, "message")}, up to sequence ${last}`,
    );
  }

  /** Creating consumers can take elections, so it is done before writes pause. */
  async createConsumers(): Promise<void> {
    if (this.#feed !== null) {
      await this.#consumers.create(await movingConsumers(this.#deps.origin, this.name));
    }
  }

  close(): Promise<void> {
    return closeOrigin(this.#deps, this.name, this.#planned.harmlessSources);
  }

  /** Completes the copy of a closed stream. */
  async finish(allowsDuplicates: boolean): Promise<void> {
    const deps = this.#deps;
    const closed = await deps.origin.stream(this.name);
    // If a work queue's state were newer than its messages, a job that is acknowledged in between
    // would stay stored.
    const early =
      closed.config["retention"] === "workqueue" ? await consumersWithState(deps, closed) : null;
    const end = await this.#complete(closed);
    const sources = sourcesOf(this.#config);
    if (sources.length > 0 && keepsPositions(deps)) {
      this.#sourcePositions = positionsOf(deps.origin, closed, sources);
    }
    const [rereads] = allowsDuplicates
      ? []
      : await rereadDifferences(deps, closed, this.#planned.newestSourced);
    if (rereads !== undefined) {
      throw migrationError(duplicatesError(rereads) ?? rereads.text);
    }
    const consumers = early ?? (await consumersWithState(deps, closed));
    await this.#consumers.create(consumers);
    await this.#consumers.position(consumers, end);
  }

  /**
   * Gives the complete copy its reservation and source positions, while a failure can still reopen
   * the origin.
   */
  async reserve(): Promise<void> {
    if (this.#liftsMaxBytes || this.#sourcePositions !== null) {
      await this.#deps.target.update(this.#copyConfig(true));
    }
  }

  /** Returns the state of the origin at which the copy ends. */
  async #complete(closed: StreamInfo): Promise<StreamInfo> {
    const deps = this.#deps;
    let stream = this.isMirror ? await this.#mirroredPart(closed) : closed;
    for (let round = 1; round <= maxFinalRounds; round++) {
      await this.#synchronize(stream);
      const now = await deps.origin.stream(this.name);
      if (this.isMirror || now.last === stream.last) {
        return stream;
      }
      if (this.#feed !== null && growsWhileClosed(closed.config)) {
        return await this.#endGrowing(this.#feed, now);
      }
      stream = now;
    }
    throw migrationError("the stream still grows at the origin, although it is closed");
  }

  /**
   * The copy has every published message. The origin's server adds the others itself, and the
   * target continues that when it opens.
   */
  async #endGrowing(feed: MirrorFeed, now: StreamInfo): Promise<StreamInfo> {
    const deps = this.#deps;
    await applyRemovals(deps, now, await deps.target.stream(this.name));
    const end = await chooseEnd(deps, await deps.origin.stream(this.name));
    await trimCopy(deps.target, end);
    await this.#feedUpTo(feed, end);
    await compareRange(deps, end, this.#marker.verified + 1, end.last, () => undefined);
    this.#marker = { ...this.#marker, verified: end.last };
    return end;
  }

  /** Leaves out what the mirrored stream has stored at the origin after the end of its own copy. */
  async #mirroredPart(mirror: StreamInfo): Promise<StreamInfo> {
    const { origin } = this.#deps;
    const visited = new Set<string>();
    let offset = 0;
    let root = mirror;
    while (isMirror(root.config)) {
      const [name] = localInputNames(root.config);
      if (name === undefined || visited.has(name)) {
        return mirror;
      }
      visited.add(name);
      const extension = new Fields(await origin.extension(`STREAM.INFO.${root.name}`));
      offset += fieldsIn(extension, "origins").number("mirror_offset", 0);
      root = await origin.stream(name);
    }
    const end = closedMarkerOf(root.config)?.last ?? root.last;
    const last = end < root.last ? Math.min(mirror.last, end + offset) : mirror.last;
    return { ...mirror, first: Math.min(mirror.first, last + 1), last };
  }

  async commit(): Promise<void> {
    const { id, verified } = this.#marker;
    await markMoved(this.#deps.origin, this.name, { movedTo: id, last: verified });
    this.isCommitted = true;
  }

  /**
   * Since the verification, the target may have lost messages in a restart, or an update may have
   * opened the origin briefly.
   */
  async requireComplete(): Promise<void> {
    if (this.isMirror) {
      return;
    }
    const copy = await this.#deps.target.stream(this.name);
    const { config, last, messages } = await this.#deps.origin.stream(this.name);
    const changesWhileClosed = config["allow_msg_ttl"] || growsWhileClosed(config);
    // The workers of a work queue may have started at the target before an interruption.
    const isComplete = changesWhileClosed
      ? copy.last >= (closedMarkerOf(config)?.last ?? 0)
      : copy.last === last && (config["retention"] === "workqueue" || copy.messages >= messages);
    if (!isComplete) {
      throw migrationError(
        "the verified copy now lacks messages of the origin: undo the migration of this stream, and copy it again",
      );
    }
  }

  /**
   * The update comes after the consumers, because it removes the marker by which a later run would
   * know that steps remain.
   */
  async open(): Promise<void> {
    const { origin, target } = this.#deps;
    const { config } = await origin.stream(this.name);
    const marker = closedMarkerOf(config);
    if (marker?.movedTo !== this.#marker.id) {
      throw migrationError("another client has opened the stream at the origin again");
    }
    await resumeConsumers(target, this.name, marker.pauses);
    await target.update(originalConfig(config));
    await detachExternalSources(origin, config);
  }

  [Symbol.dispose](): void {
    this.#feed?.[Symbol.dispose]();
  }

  get #liftsMaxBytes(): boolean {
    return this.#config["max_bytes"] !== -1 && !(this.#planned.needsMaxBytes || this.isMirror);
  }

  get #keepsExpired(): boolean {
    return this.#deps.target.keepsState && Boolean(this.#config["subject_delete_marker_ttl"]);
  }

  #copyConfig(isReserved = false): JsonObject {
    // The time makes every update a change, which tells a mirror of Midge to end its backoff.
    const marker = { ...this.#marker, updated: this.#deps.target.deps.clock.wallMillis() };
    return copyConfig(this.#config, marker, {
      isReserved: isReserved || this.#planned.needsMaxBytes,
      keepsFirstSequence: keepsFirstSequence(this.#deps.target, this.#planned.stream),
      keepsExpired: this.#keepsExpired,
      sourcePositions: this.#sourcePositions,
    });
  }

  async #synchronize(stream: StreamInfo): Promise<void> {
    const { target } = this.#deps;
    if (this.#feed === null) {
      this.#marker = { ...this.#marker, verified: 0 };
      await target.deleteStream(this.name);
      const { origins } = await this.#deps.origin.extension(`STREAM.INFO.${this.name}`);
      await restoreStream(target, this.#copyConfig(), stream, this.#read(stream, 1), origins);
    } else {
      await this.#makeSpace(stream);
      await this.#feedUpTo(this.#feed, stream);
      await trimCopy(target, stream);
    }
    // An origin that loses its newest messages in a crash uses their sequences again, so the newest
    // verified one is compared again.
    const { verified } = this.#marker;
    const from = (await lastSequenceUpTo(this.#deps.origin, stream, verified)) ?? verified + 1;
    await compareRange(this.#deps, stream, from, stream.last, (at) =>
      this.#progress("verifying", stream, at),
    );
    this.#marker = { ...this.#marker, verified: stream.last };
    const copy = await target.stream(this.name);
    if (this.isMirror) {
      return;
    }
    if (copy.last !== stream.last) {
      throw migrationError(
        `the copy ends at sequence ${copy.last}, and the origin at ${stream.last}: undo the migration of this stream, and copy it again`,
      );
    }
    // The copy has received every message that the origin still has, so equal counts mean equal
    // contents.
    const now = await this.#deps.origin.stream(this.name);
    if (now.last === copy.last ? copy.messages !== now.messages : copy.messages > stream.messages) {
      await applyRemovals(this.#deps, now, copy);
    }
  }

  /**
   * A copy that keeps `max_bytes` has space for the new messages only after the origin's removals.
   */
  async #makeSpace(stream: StreamInfo): Promise<void> {
    const { target } = this.#deps;
    if (this.#planned.needsMaxBytes) {
      await trimCopy(target, stream);
      const copy = await target.stream(this.name);
      if (copy.messages > 0 && copy.last < stream.last) {
        await applyRemovals(this.#deps, stream, copy);
      }
    }
  }

  async #feedUpTo(feed: MirrorFeed, stream: StreamInfo): Promise<void> {
    let position = await feed.position();
    for (let failures = 0; position < stream.last;) {
      const error = await this.#feedFrom(feed, stream, position).then(() => null, messageOrRethrow);
      const reached = error === null ? stream.last : await feed.position();
      failures = reached > position ? 0 : failures + 1;
      if (error !== null && failures === maxFailedAttempts) {
        throw migrationError(error);
      }
      position = reached;
    }
  }

  async #feedFrom(feed: MirrorFeed, stream: StreamInfo, start: number): Promise<void> {
    const { needsMaxBytes, temporaryReplicas } = this.#planned;
    const maxBatchBytes = batchBytesOf(this.#config, needsMaxBytes);
    let position = start;
    let batch: Message[] = [];
    let bytes = 0;
    const send = async (): Promise<void> => {
      const { storage, placement } = stream.config;
      const maxBytes = needsMaxBytes ? bytes + 4 * overheadBytes : -1;
      await feed.append(position, batch, {
        storage,
        placement,
        num_replicas: temporaryReplicas,
        max_bytes: maxBytes,
      });
      position = batch.at(-1)?.sequence ?? position;
      batch = [];
      bytes = 0;
    };
    for await (const page of this.#read(stream, start + 1)) {
      for (const message of page) {
        batch.push(message);
        bytes +=
          overheadBytes +
          3 * message.subject.length +
          message.headers.length +
          message.payload.length;
        if (bytes >= maxBatchBytes) {
          await send();
        }
      }
    }
    if ((batch.at(-1)?.sequence ?? position) < stream.last) {
      const lastNanos = timeNanosOf(stream, "last_ts");
      batch.push(
        placeholder(
          stream.last,
          lastNanos > 0n ? lastNanos : (parseGoTime(this.#marker.origin) ?? 1n),
        ),
      );
    }
    if (batch.length > 0) {
      await send();
    }
  }

  async *#read(stream: StreamInfo, from: number): MessagePages {
    const { origin, target } = this.#deps;
    for await (const page of readMessages(origin, stream, from, stream.last)) {
      for (const message of page) {
        requireRestorable(target, message);
      }
      const now = origin.deps.clock.wallMillis();
      const expires = stream.config["allow_msg_ttl"] && !this.#keepsExpired;
      const kept = page.filter((one) => !(expires && expiresBefore(one, now)));
      yield keepsPositions(this.#deps) ? kept : kept.map(withoutSourceIdentity);
      this.#progress("copying", stream, page.at(-1)?.sequence ?? from);
    }
  }

  #progress(activity: string, { first, last }: StreamInfo, sequence: number): void {
    const now = this.#deps.target.deps.clock.monotonicMillis();
    if (now - this.#reportedAt >= progressMillis && sequence < last) {
      this.#reportedAt = now;
      const percent = Math.floor((100 * (sequence - first)) / (last - first));
      this.#deps.report(`${this.name}: ${activity}, ${percent}% (sequence ${sequence} of ${last})`);
    }
  }
}
