// Declares what a reader needs of the mirror or source for which it reads an origin.

import type { PassingMessage } from "../../../broker/message.ts";
import type { RestoreGap } from "../../../protocol/restore-extension.ts";
import type { ApiError } from "../../api-error.ts";
import type { SeenMessage } from "./history-search.ts";
import type { CopyPosition } from "./position-check.ts";
import type { SourceDelivery } from "./source-delivery.ts";
import type { OriginConsumer } from "./source-request.ts";
import type { SourceSelection } from "./source-selection.ts";

export interface OriginSink extends CopyPosition {
  /** The name of the consumer to create on the origin. A suffix may be appended to it. */
  readonly consumerName: string;
  readonly selection: SourceSelection;
  /** The amount by which a mirror's sequences exceed its origin's. */
  readonly offset?: number;
  /** The number of a mirror's messages that a restore of its origin has undone. */
  readonly undoneMessages?: number;
  /** If positive, this time replaces the configured start. */
  readonly startMicros?: number;
  /** Called whenever the origin has a consumer for this sink, even before the position is known. */
  consumerReady(consumer: OriginConsumer): void;
  /**
   * Called when the consumer is ready and the position is known. Returns the origin sequence after
   * which messages are new.
   */
  opened(consumer: OriginConsumer, identity: string): number;
  /** Reports whether the origin has linearizable reads: before `opened`, and when that changes. */
  setLinearizable?(isLinearizable: boolean): void;
  /** Reports the sequences that restores of the origin have skipped, before `opened`. */
  setRestoreGaps?(gaps: readonly RestoreGap[]): void;
  /** Whether the position covers this message. A mirror lacks this, because it cannot go back. */
  hasCopied?(message: SeenMessage): boolean;
  /** The origin has a message before the position that was never copied. `resume` follows. */
  reread?(): void;
  /** `subject` is already transformed. If an error is returned, the message is requested again. */
  store(message: PassingMessage, delivery: SourceDelivery, subject: string): ApiError | null;
}
