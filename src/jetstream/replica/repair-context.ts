// Declares what fetching lost messages and comparing digests both need from the replica they work for.

import type { ReplicaId } from "../../replication/replica-id.ts";
import type { StoreIntegrity } from "../store/store-integrity.ts";
import type { Stream } from "../stream/stream.ts";
import type { RepairMessage } from "./repair-message.ts";

export interface RepairContext {
  readonly stream: Stream;
  readonly integrity: StoreIntegrity;
  /** Whether this replica has found its own files damaged or incomplete since the server started. */
  hasSeenDamage(): boolean;
  /** The other members of the replica group. */
  peers(): readonly ReplicaId[];
  send(to: ReplicaId, message: RepairMessage): void;
  /** Removes a present message that a committed entry is known to have removed. */
  drop(sequence: number): void;
  /** Names the stream in log lines. */
  readonly where: string;
}
