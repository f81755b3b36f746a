// Gives monitoring a read-only view of a consumer on a follower, from the state that the log has replicated.

import { bigNanosPerMilli } from "../../base/time-units.ts";
import type { ApiConsumer } from "../api/api-context.ts";
import type { ConsumerConfig } from "../consumer/config/consumer-config.ts";
import { type ConsumerStatus, storedStatus } from "../consumer/consumer-status.ts";
import { backupOf, type ConsumerBackup } from "../consumer/state/consumer-backup.ts";
import type { StateClock } from "../consumer/state/consumer-state.ts";
import type { ConsumerReplica } from "../replica/consumer-replica.ts";

export class FollowerConsumer implements ApiConsumer {
  readonly name: string;
  readonly config: ConsumerConfig;
  readonly offlineReason: string = "";
  readonly isFollower: boolean = true;
  readonly #replica: ConsumerReplica;
  readonly #clock: StateClock;

  constructor(name: string, config: ConsumerConfig, replica: ConsumerReplica, clock: StateClock) {
    this.name = name;
    this.config = config;
    this.#replica = replica;
    this.#clock = clock;
  }

  get createdNanos(): bigint {
    return this.#replica.createdNanos;
  }

  status(): ConsumerStatus {
    const { ledger, pending } = this.#replica;
    const wallNanos = BigInt(Math.round(this.#clock.wallMillis)) * bigNanosPerMilli;
    return storedStatus(this.config, ledger, pending, wallNanos);
  }

  backup(lastSequence: number, maxListed?: number): ConsumerBackup {
    return backupOf(this.#replica.ledger, this.#clock, lastSequence, maxListed);
  }

  unpin(): boolean {
    return false;
  }

  reset(_sequence: bigint, onDone: (failure: string | null, startsFrom: number) => void): void {
    onDone("this server is not the stream leader", 0);
  }
}
