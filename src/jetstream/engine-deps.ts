// What the engine is given by the server that it runs in.

import type { ClientInfo } from "../broker/imports/request-info.ts";
import type { PassingMessage } from "../broker/message.ts";
import type { Clock } from "../ports/clock.ts";
import type { Log } from "../ports/log.ts";
import type { Random } from "../ports/random.ts";
import type { Timers } from "../ports/timers.ts";
import type { ApiContext } from "./api/api-context.ts";
import type { AccountClient } from "./client/account-client.ts";
import type { ClusteredEngineDeps } from "./cluster/cluster-deps.ts";
import type { EngineSettings } from "./engine-settings.ts";
import type { Stores } from "./store/stores.ts";
import type { RecorderOf } from "./stream/stream-deps.ts";
import type { Tenant } from "./tenant.ts";

/** Where a turn ends, over the broker's flush list. */
export interface TurnEnd {
  want(): void;
  beforeFlush(action: (isEnd: boolean) => void): Disposable;
}

export interface EngineDeps {
  readonly settings: EngineSettings;
  /** `wake` asks for an end of turn. Throws when the folder cannot be had. */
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
  /** Somebody is connected to the system account. */
  readonly hasWatchers: () => boolean;
  readonly turnEnd: TurnEnd;
  readonly hashOf: (name: string) => string;
  readonly sha256: (bytes: Uint8Array) => Uint8Array;
  readonly requester: (message: PassingMessage, account: string) => ClientInfo | null;
  /** One that is not known here. It may be there when this resolves; null: there is nobody to ask. */
  readonly fetchAccount?: ApiContext["fetchAccount"];
  readonly flushLinksTo?: ApiContext["flushLinksTo"];
  /** The disk is full: JetStream stopped itself. */
  readonly onOutOfStorage: () => void;
  /** Whether the volume of the streams has no room, for whichever of them. */
  readonly isStorageFull: () => boolean;
  /** Left out: nobody keeps entries. */
  readonly recorderOf?: RecorderOf;
  /** Asked when the stores are open. Null: the server's streams have no replicas elsewhere. */
  readonly openCluster?: () => ClusteredEngineDeps | null;
}
