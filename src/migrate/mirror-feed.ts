// Appends messages to a mirror at the target, which needs no link to the origin. The command
// answers the mirror's requests for a consumer. It restores each batch as a temporary stream, whose
// consumer delivers the batch to the mirror.

import { utf8Bytes } from "../base/text.ts";
import { nanosPerSecond } from "../base/time-units.ts";
import { fieldsIn } from "../client/account-survey.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import { headerBlock } from "../protocol/headers.ts";
import { migrationError, type Side } from "./side.ts";
import { feedConsumer, feedPrefix, subjectPrefix, temporaryPrefix } from "./stream-configs.ts";
import type { Message } from "./stream-reader.ts";
import { blankMessage, restoreStream } from "./stream-restore.ts";

const maxBatchBytes: number = 4 * 1024 * 1024;
const heartbeatMillis = 250;
const maxAttachMillis = 150_000;
/** A batch is sent again if the mirror stores none of it for this long. */
const stalledMillis = 3000;

/**
 * Occupies the sequence of a deleted message, because a mirror only skips sequences between two
 * deliveries. Verification removes it.
 */
export function placeholder(sequence: number, timeNanos: bigint): Message {
  return { ...blankMessage, sequence, timeNanos, subject: `${subjectPrefix}.gap` };
}

/**
 * An account that requires `max_bytes` may also limit it, so a batch is then smaller than its
 * stream.
 */
export function batchBytesOf(config: JsonObject, needsMaxBytes: boolean): number {
  const half = Math.ceil(Number(JSON.stringify(config["max_bytes"])) / 2);
  return needsMaxBytes ? Math.min(maxBatchBytes, half) : maxBatchBytes;
}

export function temporaryStream(target: Side): { name: string; subjects: string[] } {
  const id = target.deps.random.bytes(8).toHex();
  return { name: temporaryPrefix + id, subjects: [`${subjectPrefix}.temporary.${id}`] };
}

export class MirrorFeed implements Disposable {
  readonly #target: Side;
  readonly #stream: string;
  readonly #deliverSubject: string;
  readonly #resources: DisposableStack = new DisposableStack();
  #requests = 0;
  #denial: string | null = null;

  /** A mirror that is behind the sequence `skipped` jumps to it. */
  constructor(target: Side, stream: string, id: string, skipped: number) {
    const { client, deps } = target;
    const subject = `${feedPrefix(id)}.deliver`;
    this.#target = target;
    this.#stream = stream;
    this.#deliverSubject = subject;
    const consumer = {
      name: feedConsumer,
      config: { ack_policy: "flow_control", deliver_subject: subject },
      delivered: { stream_seq: skipped },
    };
    this.#resources.use(
      client.subscribe(`${feedPrefix(id)}.api.>`, {
        onError: (text) => {
          this.#denial = text;
        },
        onMessage: ({ reply }) => {
          if (reply !== "") {
            this.#requests++;
            client.post({ subject: reply, payload: utf8Bytes(JSON.stringify(consumer)) });
          }
        },
      }),
    );
    const heartbeat = {
      subject,
      headers: headerBlock([], "100 Idle Heartbeat"),
      payload: blankMessage.payload,
    };
    this.#resources.use(deps.timers.every(heartbeatMillis, () => client.post(heartbeat)));
  }

  /** Waits until the mirror listens, and returns its last sequence. */
  async position(): Promise<number> {
    let last = 0;
    const isAttached = await this.#target.waitFor(maxAttachMillis, async () => {
      if (this.#denial !== null) {
        throw migrationError(this.#denial);
      }
      const info = await this.#target.stream(this.#stream);
      if (!info.config["mirror"]) {
        throw migrationError(
          "another client has updated the copy at the target: delete it there, and copy again",
        );
      }
      const silentNanos = fieldsIn(info.reply, "mirror").number("active", -1);
      last = info.last;
      return silentNanos >= 0 && silentNanos < nanosPerSecond;
    });
    if (!isAttached) {
      throw migrationError(
        `the copy does not respond: the target's user must be allowed to publish to ${subjectPrefix}.> and to reply`,
      );
    }
    return last;
  }

  /**
   * `position` is the mirror's last sequence. `settings` are for the temporary stream. Rejects
   * unless the mirror stores every message.
   */
  async append(
    position: number,
    messages: readonly Message[],
    settings: JsonObject,
  ): Promise<void> {
    const target = this.#target;
    const first = position + 1;
    const { sequence: last } = messages.at(-1) ?? blankMessage;
    const [head = blankMessage] = messages;
    const batch =
      head.sequence === first ? messages : [placeholder(first, head.timeNanos), ...messages];
    const temporary = temporaryStream(target);
    try {
      await restoreStream(target, { ...settings, ...temporary }, { first, last }, [batch]);
      const config = {
        name: feedConsumer,
        deliver_subject: this.#deliverSubject,
        ack_policy: "none",
        direct: true,
      };
      const requests = this.#requests;
      await target.api(`CONSUMER.CREATE.${temporary.name}.${feedConsumer}`, {
        stream_name: temporary.name,
        config,
      });
      for (let stored = position; stored < last;) {
        const before = stored;
        await target.waitFor(stalledMillis, async () => {
          await target.sleep(Math.ceil(Math.min(batch.length, last - stored) / 1000));
          stored = (await target.stream(this.#stream)).last;
          return stored > before || this.#requests > requests;
        });
        if (stored <= before) {
          throw migrationError(
            `the target does not store the message after ${stored}: check its log and its storage limits`,
          );
        }
      }
    } finally {
      await target.deleteStream(temporary.name);
    }
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }
}
