// Provides placeholders for offline streams and consumers, which are damaged or need features that this server lacks. They keep
// their names, are listed by the API and can be deleted. Their files are not touched.

import type { ApiConsumer } from "../api/api-context.ts";
import type { AccountClient } from "../client/account-client.ts";
import type { ConsumerConfig } from "../consumer/config/consumer-config.ts";
import type { ConsumerStatus } from "../consumer/consumer-status.ts";
import type { ConsumerBackup } from "../consumer/state/consumer-backup.ts";
import type { MessageStore } from "../store/message-store.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import type {
  OnPurged,
  OnStreamDone,
  PurgeRequest,
  StreamAccess,
  StreamListener,
} from "../stream/stream-access.ts";

const nowhere = { consumerSequence: 0, streamSequence: 0, lastActiveNanos: null };
const untouched: Disposable = { [Symbol.dispose]: (): void => undefined };

export class OfflineStream implements StreamAccess {
  readonly account: string;
  readonly name: string;
  readonly config: StreamConfig;
  readonly createdNanos: bigint;
  /** An empty store. */
  readonly store: MessageStore;
  readonly accountClient: AccountClient;
  readonly visibleSequence = 0;

  constructor(
    account: string,
    accountClient: AccountClient,
    config: StreamConfig,
    createdNanos: bigint,
    emptyStore: MessageStore,
  ) {
    this.account = account;
    this.name = config.name;
    this.config = config;
    this.createdNanos = createdNanos;
    this.store = emptyStore;
    this.accountClient = accountClient;
  }

  storedFor(_listener: StreamListener): number {
    return 0;
  }

  earliestFor(_listener: StreamListener, from: number): number {
    return from;
  }

  listen(_listener: StreamListener): Disposable {
    return untouched;
  }

  setAwake(_listener: StreamListener, _isAwake: boolean): void {}

  acknowledged(_listener: StreamListener, _sequence: number): void {}

  reconcile(): void {}

  retire(_listener: StreamListener): void {}

  removeMessage(_sequence: number, _erases: boolean, _onDone: OnStreamDone): boolean {
    return false;
  }

  purge(_request: PurgeRequest, onDone: OnPurged): void {
    onDone(null, 0);
  }
}

export class OfflineConsumer implements ApiConsumer {
  readonly name: string;
  readonly config: ConsumerConfig;
  readonly createdNanos: bigint;
  readonly offlineReason: string;

  constructor(name: string, config: ConsumerConfig, createdNanos: bigint, offlineReason: string) {
    this.name = name;
    this.config = config;
    this.createdNanos = createdNanos;
    this.offlineReason = offlineReason;
  }

  status(): ConsumerStatus {
    return {
      delivered: nowhere,
      ackFloor: nowhere,
      ackPending: 0,
      redelivered: 0,
      waiting: 0,
      pending: 0,
      isPushBound: false,
      pauseRemainingNanos: 0n,
      priorityGroups: [],
    };
  }

  /** Never called, because backups leave out offline consumers. */
  backup(_lastSequence: number): ConsumerBackup {
    return {
      deliveredConsumer: 0,
      deliveredStream: 0,
      floorConsumer: 0,
      floorStream: 0,
      pending: [],
      redelivered: new Map(),
    };
  }

  unpin(_group: string): boolean {
    return false;
  }

  reset(_sequence: bigint, onDone: (failure: string | null, startsFrom: number) => void): void {
    onDone(this.offlineReason, 0);
  }
}
