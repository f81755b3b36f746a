// Declares what the server provides to the JetStream engine.

import type { ClientInfo } from "../broker/imports/request-info.ts";
import type { PassingMessage } from "../broker/message.ts";
import type { Clock } from "../ports/clock.ts";
import type { Log } from "../ports/log.ts";
import type { Random } from "../ports/random.ts";
import type { Timers } from "../ports/timers.ts";
import type { ApiContext } from "./api/api-context.ts";
import type { NatsHashOf } from "./api/backup/message-block.ts";
import type { AccountClient } from "./client/account-client.ts";
import type { ClusteredEngineDeps } from "./cluster/cluster-deps.ts";
import type { EngineSettings } from "./engine-settings.ts";
import type { Stores } from "./store/stores.ts";
import type { RecorderOf } from "./stream/stream-deps.ts";
import type { Tenant } from "./tenant.ts";

/** Hooks into the end of a turn, when the broker flushes its output. */
export interface TurnEnd {
  want(): void;
  beforeFlush(action: (isEnd: boolean) => void): Disposable;
}

export interface EngineDeps {
  readonly settings: EngineSettings;
  /** `wake` requests an end of turn. Throws if the store directory cannot be opened. */
  readonly openStores: (wake: () => void) => Stores;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly log: Log;
  readonly serverName: string;
  readonly serverId: string;
  readonly version: string;
  readonly tenants: readonly Tenant[];
  readonly systemClient: AccountClient;
  /** Whether any client is connected to the system account. */
  readonly hasWatchers: () => boolean;
  readonly turnEnd: TurnEnd;
  readonly hashOf: (name: string) => string;
  readonly natsHashOf: NatsHashOf;
  readonly requester: (message: PassingMessage, account: string) => ClientInfo | null;
  /**
   * Fetches an account that is not loaded. It may exist once the promise resolves. Returns null if there is no resolver to ask.
   */
  readonly fetchAccount?: ApiContext["fetchAccount"];
  readonly flushLinksTo?: ApiContext["flushLinksTo"];
  /** Called when JetStream has disabled itself because the disk is full. */
  readonly onOutOfStorage: () => void;
  /** Whether the store's volume is out of space for all streams. */
  readonly isStorageFull: () => boolean;
  /** If omitted, entries are not recorded. */
  readonly recorderOf?: RecorderOf;
  /** Called once the stores are open. Returns null on a standalone server. */
  readonly openCluster?: () => ClusteredEngineDeps | null;
}
