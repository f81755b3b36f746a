// What the streams of all accounts share: stores, time, the ends of turns, the server's limits.

import type { TurnWork } from "../../base/turn-work.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import type { Random } from "../../ports/random.ts";
import type { Timers } from "../../ports/timers.ts";
import type { InterestWatch } from "../consumer/receive/interest-watch.ts";
import type { TurnQueue } from "../consumer/turn-queue.ts";
import type { EngineSettings } from "../engine-settings.ts";
import type { ServerResources } from "../resources.ts";
import type { Stores } from "../store/stores.ts";
import type { FeatureFactory } from "../stream/feature-factory.ts";
import type { RecorderOf } from "../stream/stream-deps.ts";

export interface AssetFailure {
  readonly account: string;
  readonly stream: string;
  /** "" is the stream itself. */
  readonly consumer: string;
  readonly reason: string;
  /** It is not served because another one has its name. */
  readonly isOfName?: boolean;
}

export interface AccountDeps {
  readonly stores: Stores;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly log: Log;
  readonly turns: TurnQueue;
  /** Changes of streams that take many turns. */
  readonly longWork: TurnWork;
  readonly interests: InterestWatch;
  readonly features: FeatureFactory;
  readonly resources: ServerResources;
  /** As they count now: a reload may change some. */
  readonly settings: EngineSettings;
  readonly recorderOf: RecorderOf;
  /** 22 letters and digits, never the same. */
  newId(): string;
  /** Eight letters and digits that stand for a name. */
  hashOf(name: string): string;
  sha256(bytes: Uint8Array): Uint8Array;
  /** An asset cannot write, sync or read its files any more. */
  onFailed(failure: AssetFailure): void;
}
