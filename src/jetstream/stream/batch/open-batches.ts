// Keeps a stream's open batches of one kind, and defines the limits and replies that atomic and
// fast batches share. All batches have the same idle timeout, so they expire in order of their last
// activity and one timer is enough.

import { utf8Bytes } from "../../../base/text.ts";
import { Timer } from "../../../base/timer.ts";
import { goJson } from "../../../formats/go-json.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import type { StreamConfig } from "../config/stream-config.ts";
import type { MessageDraft } from "../publish/message-draft.ts";
import type { StreamCore } from "../stream-core.ts";
import type { BatchTotals } from "../stream-deps.ts";

export const maxBatchIdLength = 64;

export class OpenBatches<Batch> {
  readonly #core: StreamCore;
  readonly #totals: BatchTotals;
  readonly #kind: keyof BatchTotals;
  readonly #onTimeout: (id: string) => void;
  readonly #batches: Map<string, Batch> = new Map();
  /** The deadline of each batch in monotonic time, earliest first. */
  readonly #deadlines: Map<string, number> = new Map();
  readonly #timer = new Timer();

  /** `onTimeout` must remove the batch. */
  constructor(
    core: StreamCore,
    totals: BatchTotals,
    kind: keyof BatchTotals,
    onTimeout: (id: string) => void,
  ) {
    this.#core = core;
    this.#totals = totals;
    this.#kind = kind;
    this.#onTimeout = onTimeout;
  }

  get byId(): ReadonlyMap<string, Batch> {
    return this.#batches;
  }

  /** Whether the limits of the stream and of the server allow another batch. */
  get hasCapacity(): boolean {
    const { batches, fastBatches } = this.#core.settings;
    const limits = this.#kind === "atomic" ? batches : fastBatches;
    return (
      this.#batches.size < limits.maxInflightPerStream &&
      this.#totals[this.#kind] < limits.maxInflightTotal
    );
  }

  add(id: string, batch: Batch): Batch {
    this.#batches.set(id, batch);
    this.#totals[this.#kind]++;
    return batch;
  }

  /** Restarts a batch's timeout. */
  extend(id: string): void {
    const { clock, settings } = this.#core;
    this.#deadlines.delete(id);
    this.#deadlines.set(id, clock.monotonicMillis() + settings.batches.timeoutMillis);
    this.#arm();
  }

  remove(id: string): void {
    this.#deadlines.delete(id);
    this.#totals[this.#kind] -= this.#batches.delete(id) ? 1 : 0;
  }

  clear(): void {
    this.#totals[this.#kind] -= this.#batches.size;
    this.#batches.clear();
    this.#deadlines.clear();
    this.#timer.stop();
  }

  #arm(): void {
    const deadline = this.#timer.isRunning ? undefined : this.#deadlines.values().next().value;
    if (deadline !== undefined) {
      const { clock, timers } = this.#core;
      const wait = Math.max(1, Math.ceil(deadline - clock.monotonicMillis()));
      this.#timer.start(timers, wait, () => this.#expire());
    }
  }

  #expire(): void {
    const now = this.#core.clock.monotonicMillis();
    for (const [id, deadline] of this.#deadlines) {
      if (deadline > now) {
        break;
      }
      this.#onTimeout(id);
    }
    this.#arm();
  }
}

/** The first checks for a message of either kind of batch. */
export function streamRefusal(draft: MessageDraft, config: StreamConfig): ApiError | null {
  if (config.sealed) {
    return apiErrors.streamSealed;
  }
  const max = config.maxMessageSize;
  return max >= 0 && draft.headerLength + draft.bodyLength > max
    ? apiErrors.streamMessageExceedsMaximum
    : null;
}

/**
 * Acknowledges a batch of `count` messages, of which the last has the stream sequence `sequence`.
 */
export function batchAck(
  { name, settings }: StreamCore,
  batchId: string,
  sequence: number,
  count: number,
  isDuplicate = false,
): Uint8Array {
  const domain = settings.domain === "" ? "" : `"domain":${goJson(settings.domain)},`;
  const duplicate = isDuplicate ? `"duplicate": true,` : "";
  return utf8Bytes(
    `{"stream":${goJson(name)},${domain}"seq":${sequence},${duplicate}"batch":${goJson(batchId)},"count":${count}}`,
  );
}

/**
 * Confirms the received messages up to batch sequence `sequence`. The next confirmation follows
 * after `messages` more.
 */
export function flowAck(sequence: number, messages: number): Uint8Array {
  return utf8Bytes(`{"type":"ack","seq":${sequence},"msgs":${messages}}`);
}

/** Reports that the messages from `expected` up to, but excluding, `current` were not received. */
export function flowGap(expected: number, current: number): Uint8Array {
  return utf8Bytes(`{"type":"gap","last_seq":${expected},"seq":${current}}`);
}

export function flowError(sequence: number, error: ApiError): Uint8Array {
  const { code, errCode, description } = error;
  const text = goJson({ code, err_code: errCode, description });
  return utf8Bytes(`{"type":"err","seq":${sequence},"error":${text}}`);
}
