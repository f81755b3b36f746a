// Lets the tier of a replicated stream reach the other replicas: the leader fetches their local
// copies of a lost object's messages, and a follower that is about to stop asks the leader to
// upload the backlog while it still has a quorum.

import type { ReplicaId } from "../../../replication/replica-id.ts";
import type { NewMessage } from "../../store/message-store.ts";
import type { TierPeers } from "../../store/store-tier.ts";
import { readEntry } from "../log/entry-reader.ts";
import type { LostMessageRepair } from "./lost-messages.ts";
import type { Fetched, RepairContext } from "./repair-message.ts";

/**
 * A replica that has not replied within this time, or longer on a slow line, counts as not having
 * the messages.
 */
const maxFetchMillis = 2000;
const recheckMillis = 100;

interface Fetching {
  readonly first: number;
  readonly silent: Set<ReplicaId>;
  readonly end: (messages: Iterable<NewMessage>) => void;
}

export class ReplicaTierPeers implements TierPeers {
  readonly #context: RepairContext;
  readonly #hasLeader: () => boolean;
  readonly #lost: Pick<LostMessageRepair, "answer">;
  /** The uploader and its keeper each wait for at most one reply. */
  readonly #fetching: Set<Fetching> = new Set();

  constructor(
    context: RepairContext,
    lost: Pick<LostMessageRepair, "answer">,
    hasLeader: () => boolean,
  ) {
    this.#lost = lost;
    this.#context = context;
    this.#hasLeader = hasLeader;
  }

  fetch(first: number, last: number): Promise<Iterable<NewMessage>> {
    const { stream, peers, send, isOverdue } = this.#context;
    const { promise, resolve } = Promise.withResolvers<Iterable<NewMessage>>();
    // This replica may have a segment that it gave up for a snapshot.
    const own = this.#lost.answer([first, last]).messages;
    if (decoded(own).next().value?.sequence === first) {
      stream.timers.scheduler.background.add("upload", () => resolve(decoded(own)));
      return promise;
    }
    const silent = new Set(peers());
    const end = (messages: Iterable<NewMessage>): void => {
      timer[Symbol.dispose]();
      this.#fetching.delete(fetching);
      resolve(messages);
    };
    const fetching = { first, silent, end };
    const beganMillis = stream.clock.monotonicMillis();
    const check = (): void => {
      const waitedMillis = stream.clock.monotonicMillis() - beganMillis;
      if (silent.values().every((peer) => isOverdue(peer, waitedMillis, maxFetchMillis))) {
        end([]);
      } else {
        timer = stream.timers.after(recheckMillis, check);
      }
    };
    let timer = stream.timers.after(silent.size === 0 ? 0 : maxFetchMillis, check);
    this.#fetching.add(fetching);
    for (const peer of silent) {
      send(peer, { kind: "fetch", wanted: [first, last] });
    }
    return promise;
  }

  requestUpload(): boolean {
    const { peers, send } = this.#context;
    for (const peer of peers()) {
      send(peer, { kind: "upload" });
    }
    return this.#hasLeader();
  }

  /**
   * A peer's reply to an earlier request may arrive late. It ends at or before the first message of
   * the present one.
   */
  take(peer: ReplicaId, { messages, next }: Fetched): void {
    for (const { first, silent, end } of this.#fetching) {
      const [head] = decoded(messages);
      if (head?.sequence === first) {
        end(decoded(messages.map((bytes) => bytes.slice())));
      } else if (next > first && silent.delete(peer) && silent.size === 0) {
        end([]);
      }
    }
  }
}

function* decoded(messages: readonly Uint8Array[]): Generator<NewMessage, undefined> {
  for (const bytes of messages) {
    const entry = readEntry(bytes);
    if (entry?.kind !== "append" || entry.isUnwanted) {
      return;
    }
    yield entry;
  }
}
