// Fills, verifies and opens the copy of one stream. Every step can be repeated after an interruption.

import { plural } from "../../base/plural.ts";
import { messageOrRethrow } from "../../base/server-error.ts";
import { parseGoTime } from "../../formats/go-time.ts";
import type { JsonObject } from "../../formats/json-fields.ts";
import { ConsumerMove, resumeConsumers } from "./consumer-move.ts";
import { applyRemovals, compareRange, type Sides, trimCopy } from "./copy-check.ts";
import type { PlannedStream } from "./migration-plan.ts";
import { MirrorFeed, placeholder, temporaryStream } from "./mirror-feed.ts";
import { markMoved } from "./origin-fence.ts";
import { migrationError, type StreamInfo, timeNanosOf } from "./side.ts";
import {
  type CopyMarker,
  closedMarkerOf,
  copyConfig,
  copyMarkerOf,
  isMirror,
  isRestoredWhole,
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

const maxBatchBytes: number = 4 * 1024 * 1024;
/** More than a server stores with each message besides its subject, headers and payload. */
const overheadBytes = 64;
/** Copying fails after this many consecutive attempts that store nothing. */
const maxFailedAttempts = 4;
/** Schedules, delete markers and sources can append to a closed stream, which then needs another round. */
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

  constructor(deps: MoveDeps, planned: PlannedStream) {
    const { stream, copy, stage } = planned;
    this.name = stream.name;
    this.isMirror = isMirror(stream.config);
    this.isCommitted = stage === "committed";
    this.#deps = deps;
    this.#planned = planned;
    this.#config = originalConfig(stream.config);
    this.republishes = Boolean(this.#config["republish"]);
    this.#consumers = new ConsumerMove(deps, stream.name);
    this.#reportedAt = deps.target.deps.clock.monotonicMillis();
    this.#marker = (copy && copyMarkerOf(copy.config)) ?? {
      id: deps.target.deps.random.bytes(8).toHex(),
      origin: stream.reply.string("created", ""),
      verified: 0,
    };
  }

  /** Checks that the target accepts the stream's final settings, and creates the copy or attaches to it. */
  async prepare(): Promise<void> {
    const { target } = this.#deps;
    const { stream, copy, needsMaxBytes } = this.#planned;
    const hasCopy = copy !== null && copyMarkerOf(copy.config) !== null;
    if (!(hasCopy && needsMaxBytes)) {
      const trial = temporaryStream(target);
      const unset = { sealed: false, mirror: undefined, sources: undefined, republish: undefined };
      const reply = await target.attempt(`STREAM.CREATE.${trial.name}`, {
        ...this.#config,
        ...unset,
        ...trial,
      });
      if (!reply.ok) {
        throw migrationError(`the target rejects its settings: ${reply.refusal.description}`);
      }
      await target.deleteStream(trial.name);
      if (this.#config["allow_msg_schedules"] && !target.isNatsServer) {
        await this.#requireScheduleSupport();
      }
    }
    if (!isRestoredWhole(this.#config)) {
      const skipped =
        hasCopy && copy.last > 0 ? 0 : Math.max(0, Math.min(stream.first, stream.last) - 1);
      this.#feed = new MirrorFeed(target, this.name, this.#marker.id, skipped);
      await target.api(`STREAM.${hasCopy ? "UPDATE" : "CREATE"}.${this.name}`, this.#copyConfig);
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
    await target.update(this.#copyConfig);
    const { messages, last } = await target.stream(this.name);
    report(
      `${this.name}: copied and verified ${plural(messages, "message")}, up to sequence ${last}`,
    );
  }

  /** Creating consumers can take elections, so it is done before writes pause. */
  async createConsumers(): Promise<void> {
    if (this.#feed !== null) {
      await this.#consumers.create();
    }
  }

  /** Completes the copy of a closed stream. */
  async finish(): Promise<void> {
    const { origin } = this.#deps;
    let stream = await origin.stream(this.name);
    for (let round = 1; ; round++) {
      await this.#synchronize(stream);
      const now = await origin.stream(this.name);
      if (this.isMirror || now.last === stream.last) {
        break;
      }
      if (round === maxFinalRounds) {
        throw migrationError("the stream still grows at the origin, although it is closed");
      }
      stream = now;
    }
    const consumers = await this.#consumers.create();
    // A work queue has only unfinished jobs, so its consumers start at the beginning.
    if (stream.config["retention"] !== "workqueue") {
      await this.#consumers.position(consumers, stream.last);
    }
  }

  async commit(): Promise<void> {
    const { id, verified } = this.#marker;
    await markMoved(this.#deps.origin, this.name, { movedTo: id, last: verified });
    this.isCommitted = true;
  }

  /** Since the verification, the target may have lost messages in a restart, or an update may have opened the origin briefly. */
  async requireComplete(): Promise<void> {
    if (this.isMirror) {
      return;
    }
    const copy = await this.#deps.target.stream(this.name);
    const { config, last, messages } = await this.#deps.origin.stream(this.name);
    const changesWhileClosed =
      config["allow_msg_ttl"] || config["allow_msg_schedules"] || sourcesOf(config).length > 0;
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

  /** The update comes last, because it removes the marker by which a later run would know that steps remain. */
  async open(): Promise<void> {
    const { origin, target } = this.#deps;
    const { config } = await origin.stream(this.name);
    const marker = closedMarkerOf(config);
    if (marker?.movedTo !== this.#marker.id) {
      throw migrationError("another client has opened the stream at the origin again");
    }
    await resumeConsumers(target, this.name, marker.pauses);
    await target.update(originalConfig(config));
  }

  [Symbol.dispose](): void {
    this.#feed?.[Symbol.dispose]();
  }

  get #copyConfig(): JsonObject {
    // The time makes every update a change, which tells a mirror of Midge to end its backoff.
    const marker = { ...this.#marker, updated: this.#deps.target.deps.clock.wallMillis() };
    return copyConfig(this.#config, marker, this.#planned.needsMaxBytes);
  }

  /** Midge does not report its release to clients. The first to run the schedules of a copy also resets any consumer of a copy. */
  async #requireScheduleSupport(): Promise<void> {
    const { target } = this.#deps;
    const { name, subjects } = temporaryStream(target);
    await target.api(`STREAM.CREATE.${name}`, {
      ...this.#copyConfig,
      name,
      subjects,
      mirror: undefined,
      retention: "limits",
    });
    await target.api(`CONSUMER.CREATE.${name}.trial`, {
      stream_name: name,
      config: { durable_name: "trial", deliver_policy: "new", ack_policy: "explicit" },
    });
    const request = `CONSUMER.RESET.${name}.trial`;
    const reply = await target.attempt(request, { seq: 1 });
    await target.deleteStream(name);
    if (!reply.ok) {
      throw reply.refusal.description.endsWith("not allowed")
        ? migrationError("the target would not run its schedules: upgrade it to Midge 1.3 or later")
        : target.failure(request, reply.refusal);
    }
  }

  async #synchronize(stream: StreamInfo): Promise<void> {
    const { target } = this.#deps;
    if (this.#feed === null) {
      this.#marker = { ...this.#marker, verified: 0 };
      await target.deleteStream(this.name);
      await restoreStream(target, this.#copyConfig, stream, this.#read(stream, 1));
    } else {
      await this.#feedUpTo(this.#feed, stream);
      await trimCopy(target, stream);
    }
    // An origin that loses its newest messages in a crash uses their sequences again, so the newest verified one is compared again.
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
    // The copy has received every message that the origin still has, so equal counts mean equal contents.
    const now = await this.#deps.origin.stream(this.name);
    if (now.last === copy.last ? copy.messages !== now.messages : copy.messages > stream.messages) {
      await applyRemovals(this.#deps, now, copy);
    }
  }

  async #feedUpTo(feed: MirrorFeed, stream: StreamInfo): Promise<void> {
    let position = await feed.position();
    for (let failures = 0; position < stream.last; ) {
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
      }
      if (bytes >= maxBatchBytes) {
        await send();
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
      const hasTtl = stream.config["allow_msg_ttl"];
      yield page.filter((one) => !(hasTtl && expiresBefore(one, now))).map(withoutSourceIdentity);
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
