// Finds the sequence above which a receipt can only belong to a repeated publish, and not to an
// earlier one with the same reply subject. The traffic log shows only the recent uses of that
// subject (docs/internals/repeated-publishes.md).

import { forEachInBatches, type Gradual } from "../../../base/gradual.ts";
import type { LoggedMessage } from "../../../base/holds.ts";
import { maxReceiptMillis } from "../timing.ts";
import { LogReader, stepEntries } from "./log-reader.ts";
import type { UniqueAfter } from "./lost-publishes.ts";

const unproven = Number.POSITIVE_INFINITY;
/**
 * The end of a PubAck, `"seq":7}`. It does not match the response to a duplicate, whose sequence is
 * that of an earlier publish.
 */
const pubAckEnd = /q": ?(\d{1,12})\}$/;

/** Serves all streams of one account that have failed together. */
export class ReplyHistory {
  readonly #log: LogReader;
  readonly #sinceMillis: number;
  readonly #hasGateways: boolean;
  /** Reaches as far back as receipts do. It is read only for a stream without a recent PubAck. */
  #longLog: LogReader | null = null;

  /** No publish from before `sinceMillis` is repeated. */
  constructor(log: LogReader, sinceMillis: number, hasGateways: boolean) {
    this.#log = log;
    this.#sinceMillis = sinceMillis;
    this.#hasGateways = hasGateways;
  }

  /**
   * `answered` are one stream's publishes before its first unanswered one, in the order of sending.
   */
  *after(answered: readonly LoggedMessage[]): Gradual<UniqueAfter> {
    if (this.#hasGateways) {
      return yield* this.#bySubscription(answered);
    }
    // A route keeps its order, so every publish that is older than the log has a lower sequence
    // than any that is in it.
    let sequence = unproven;
    yield* forEachInBatches(answered, stepEntries, (publish) => {
      if (sequence === unproven) {
        sequence = this.#sequenceOf(publish);
      }
    });
    return sequence === unproven ? yield* this.#byLongLog() : (): number => sequence;
  }

  *#byLongLog(): Gradual<UniqueAfter> {
    const { client } = this.#log;
    const startMillis = client.fabric.holds.logStartMillis;
    this.#longLog ??= new LogReader(client, 0, this.#sinceMillis - maxReceiptMillis);
    const log = this.#longLog;
    yield* log.update();
    return (publish) =>
      startMillis < publish.millis - maxReceiptMillis && log.isUnique(publish) ? 0 : unproven;
  }

  /**
   * The server at the end of a gateway is the sender for several entry servers, and none has the
   * others' publishes in its log. But a subscription that has received one PubAck also receives all
   * later ones for its subjects, and the log has those.
   */
  *#bySubscription(answered: readonly LoggedMessage[]): Gradual<UniqueAfter> {
    const { client } = this.#log;
    const sequences: Map<number, number> = new Map();
    const subscriptionsOf = ({ reply }: LoggedMessage): readonly number[] =>
      client.inboxSubscriptionsOf(reply).map(({ ref }) => ref);
    yield* forEachInBatches(answered, stepEntries, (publish) => {
      const sequence = this.#sequenceOf(publish);
      if (sequence === unproven) {
        return;
      }
      for (const ref of subscriptionsOf(publish)) {
        sequences.set(ref, sequence);
      }
    });
    return (publish) =>
      subscriptionsOf(publish).reduce(
        (min, ref) => Math.min(min, sequences.get(ref) ?? unproven),
        unproven,
      );
  }

  #sequenceOf(publish: LoggedMessage): number {
    const response = this.#log.isUnique(publish) ? this.#log.responseTo(publish) : null;
    return Number(pubAckEnd.exec(response?.body ?? "")?.[1] ?? unproven);
  }
}
