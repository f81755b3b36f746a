// Declares what connections need from the rest of the broker. broker.ts provides the implementation.

import type { TurnWork } from "../../base/turn-work.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import type { ClosedReason } from "../../protocol/closed-reason.ts";
import type { Fabric, SlotIndex } from "../../wasm/fabric.ts";
import type { Router } from "../router.ts";
import type { ClosingSlots } from "./closing-slots.ts";
import type { Connection } from "./connection.ts";
import type { DeadlineWheel } from "./deadline-wheel.ts";
import type { FlushList } from "./flush-list.ts";
import type { Lingering } from "./lingering.ts";
import type { SlowConsumers } from "./slow-consumer.ts";

/** The dependencies shared by all connections of a broker. */
export interface ConnectionDeps {
  readonly fabric: Fabric;
  readonly router: Router;
  readonly clock: Clock;
  readonly log: Log;
  readonly flushList: FlushList;
  readonly slowConsumers: SlowConsumers;
  readonly lingering: Lingering;
  readonly closingSlots: ClosingSlots;
  readonly wheel: DeadlineWheel<Connection>;
  /** Shares the time of a turn among publishers whose messages cause much work. */
  readonly publishing: TurnWork;
  connectionOf(slot: SlotIndex): Connection | undefined;
  /**
   * Called while the slot is still open, so that its counters can be read. Returns a callback to run after the slot is closed.
   */
  onClosing(connection: Connection, reason: ClosedReason): () => void;
  onSlowConsumer(connection: Connection, reason: ClosedReason): void;
  /** Called when a publisher is stalled. */
  onStall(): void;
}
