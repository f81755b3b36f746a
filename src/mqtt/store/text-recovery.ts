// Recovers the messages that releases 1.7.0 and 1.7.1 wrote to the session log without converting
// their text. Only the writing process queued such a message correctly. Every other one read "ü" as
// an invalid byte, and so numbered the later deliveries of a session differently.

import { bytesAsLatin1 } from "../../base/latin1-text.ts";
import { firstWhere } from "../../base/lists.ts";
import type { Message } from "../message/message.ts";
import type { Operation } from "./operations.ts";
import type { StoredInterest } from "./stored-interest.ts";
import type { StoredSession } from "./stored-session.ts";

type Publish = Extract<Operation, { kind: "publish" }>;

/** MQTT strings are valid UTF-8, so an invalid byte shows that the text was not converted. */
function recoveredText(text: string): string {
  return text.isWellFormed() ? text : bytesAsLatin1(text);
}

/** Returns the same object if the message is intact. */
export function recoveredMessage(message: Message): Message {
  const { subject, reply, lines } = message;
  return subject.isWellFormed() && reply.isWellFormed() && lines.isWellFormed()
    ? message
    : {
        ...message,
        subject: recoveredText(subject),
        reply: recoveredText(reply),
        lines: lines.split("\r\n").map(recoveredText).join("\r\n"),
      };
}

/** Returns the same object if the operation is intact. */
function recoveredPublish(misread: Publish): Publish {
  const { from, served, passed, group } = misread;
  const message = recoveredMessage(misread.message);
  const names = [from, group ?? ""].concat(served, passed ?? []);
  return message === misread.message && names.every((name) => name.isWellFormed())
    ? misread
    : {
        kind: "publish",
        message,
        from: recoveredText(from),
        served: served.map(recoveredText),
        passed: passed?.map(recoveredText),
        group: group && recoveredText(group),
      };
}

/** Lists the delivery numbers at which a message was misread, in ascending order. */
class Misreadings {
  readonly #byWriter: Map<string, number[]> = new Map();

  add(number: number, writer: string): void {
    const numbers = this.#byWriter.get(writer) ?? [];
    numbers.push(number);
    this.#byWriter.set(writer, numbers);
  }

  /** Counts the numbers below `end` at which this server misread the message of another one. */
  countBelow(end: number, server: string): number {
    let count = 0;
    for (const [writer, numbers] of this.#byWriter) {
      count +=
        writer === server ? 0 : firstWhere(0, numbers.length, (at) => (numbers[at] ?? 0) >= end);
    }
    return count;
  }

  has(number: number, server: string): boolean {
    return this.countBelow(number + 1, server) > this.countBelow(number, server);
  }
}

/** How the queue of one session differs on the servers that misread messages. */
class Differences {
  /** Those servers did not queue these deliveries. */
  readonly missing: Misreadings = new Misreadings();
  /** They queued an additional delivery before each of these. */
  readonly surplus: Misreadings = new Misreadings();
  /** They finish these deliveries without sending them, because the topic is invalid. */
  readonly unsendable: Misreadings = new Misreadings();
}

export class TextRecovery {
  /** The number of messages that were recovered since the state was loaded. */
  count = 0;
  readonly #interest: StoredInterest;
  #differences: WeakMap<StoredSession, Differences> = new WeakMap();

  constructor(interest: StoredInterest) {
    this.#interest = interest;
  }

  /** Called at a snapshot, so that this server agrees with those that start from the snapshot. */
  forgetDifferences(): void {
    this.#differences = new WeakMap();
  }

  /** Calls `apply` with the operation that its writer meant. */
  publish(misread: Publish, writer: string, apply: (operation: Publish) => void): void {
    const operation = recoveredPublish(misread);
    if (operation === misread) {
      apply(operation);
      return;
    }
    const mistaken = this.#receivers(misread);
    const intended = this.#receivers(operation);
    const sessions = new Set([...intended.keys(), ...mistaken.keys()]);
    const ends = Array.from(sessions, (session) => [session, session.queue.end] as const);
    this.count += 1;
    apply(operation);
    for (const [session, formerEnd] of ends) {
      const differences = this.#differences.get(session) ?? new Differences();
      const { end } = session.queue;
      const queued = mistaken.get(session) ?? 0;
      this.#differences.set(session, differences);
      for (let number = formerEnd; number < end; number++) {
        if (number >= formerEnd + queued) {
          differences.missing.add(number, writer);
        } else if (operation.message.subject !== misread.message.subject) {
          differences.unsendable.add(number, writer);
        }
      }
      for (let count = intended.get(session) ?? 0; count < queued; count++) {
        differences.surplus.add(end, writer);
      }
    }
  }

  /** Returns the number of deliveries that an operation would add to each session. */
  #receivers(operation: Publish): ReadonlyMap<StoredSession, number> {
    const { message, from, group } = operation;
    if (group !== undefined) {
      const member = this.#interest.nextMember(message.subject, group);
      return new Map(member === null ? [] : [[member[0], 1]]);
    }
    const counts = new Map<StoredSession, number>();
    this.#interest.select(message, from, operation, (session) =>
      counts.set(session, (counts.get(session) ?? 0) + 1),
    );
    return counts;
  }

  /**
   * Converts the number of a delivery that a server of an earlier release has acknowledged. Returns
   * -1 if that server has sent no message of this queue under the number.
   */
  deliveryNumber(session: StoredSession, acknowledged: number, server: string): number {
    const differences = this.#differences.get(session);
    if (differences === undefined) {
      return acknowledged;
    }
    const { missing, surplus, unsendable } = differences;
    const onServer = (own: number): number =>
      own - missing.countBelow(own, server) + surplus.countBelow(own + 1, server);
    const number = firstWhere(0, session.queue.end, (one) => onServer(one) > acknowledged) - 1;
    const isUnsent = missing.has(number, server) || unsendable.has(number, server);
    return onServer(number) === acknowledged && !isUnsent ? number : -1;
  }
}
