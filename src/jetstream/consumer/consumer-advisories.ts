// Builds a consumer's advisories and its acknowledgement metric: their subjects, types and fields.
// The receiver checks for subscription interest. Fields are listed in the order in which they are
// serialized.

import { omitEmpty } from "../../formats/go-json.ts";
import { goTime, zeroTime } from "../../formats/go-time.ts";
import type { ConsumerDeps } from "./consumer-deps.ts";

const advisorySubject = "$JS.EVENT.ADVISORY.CONSUMER";
const metricSubject = "$JS.EVENT.METRIC.CONSUMER";
const advisoryType = "io.nats.jetstream.advisory.v1";
const metricType = "io.nats.jetstream.metric.v1";

type EventFields = Readonly<Record<string, unknown>>;

export class ConsumerAdvisories {
  readonly #deps: ConsumerDeps;

  constructor(deps: ConsumerDeps) {
    this.#deps = deps;
  }

  created(): void {
    this.#send("CREATED", "consumer_action", { action: "create" });
  }

  deleted(): void {
    this.#send("DELETED", "consumer_action", { action: "delete" });
  }

  paused(isPaused: boolean, untilNanos: bigint | null): void {
    const until = untilNanos === null ? zeroTime : goTime(untilNanos);
    this.#send("PAUSE", "consumer_pause", { paused: isPaused, pause_until: until });
  }

  pinned(group: string, pinId: string): void {
    this.#sendForGroup("PINNED", "consumer_group_pinned", { group, pinned_id: pinId });
  }

  unpinned(group: string, reason: "admin" | "timeout"): void {
    this.#sendForGroup("UNPINNED", "consumer_group_unpinned", { group, reason });
  }

  maxDeliveries(streamSequence: number, deliveries: number): void {
    this.#send("MAX_DELIVERIES", "max_deliver", { stream_seq: streamSequence, deliveries });
  }

  naked(consumerSequence: number, streamSequence: number, deliveries: number): void {
    const fields = { consumer_seq: consumerSequence, stream_seq: streamSequence, deliveries };
    this.#send("MSG_NAKED", "nak", fields);
  }

  terminated(
    consumerSequence: number,
    streamSequence: number,
    deliveries: number,
    reason: string,
  ): void {
    const fields = { consumer_seq: consumerSequence, stream_seq: streamSequence, deliveries };
    this.#send("MSG_TERMINATED", "terminated", { ...fields, reason: omitEmpty(reason) });
  }

  /** `delayNanos` is the time from delivery to acknowledgement. */
  acknowledged(
    consumerSequence: number,
    streamSequence: number,
    deliveries: number,
    delayNanos: number,
  ): void {
    const sequences = { consumer_seq: consumerSequence, stream_seq: streamSequence };
    const event = this.#event({ ...sequences, ack_time: delayNanos, deliveries });
    this.#publish(`${metricSubject}.ACK`, `${metricType}.consumer_ack`, event);
  }

  #send(subject: string, type: string, fields: EventFields): void {
    this.#publish(`${advisorySubject}.${subject}`, `${advisoryType}.${type}`, this.#event(fields));
  }

  /** The advisories of priority groups name the account, and have their own fields last. */
  #sendForGroup(subject: string, type: string, fields: EventFields): void {
    const event = { account: this.#deps.stream.account, ...this.#event({}), ...fields };
    this.#publish(`${advisorySubject}.${subject}`, `${advisoryType}.${type}`, event);
  }

  #event(fields: EventFields): EventFields {
    const { stream, name, settings } = this.#deps;
    return { stream: stream.name, consumer: name, ...fields, domain: omitEmpty(settings.domain) };
  }

  #publish(subjectPrefix: string, type: string, event: EventFields): void {
    const { stream, name, events } = this.#deps;
    events.advise(`${subjectPrefix}.${stream.name}.${name}`, type, event);
  }
}
