// Raft's ReadIndex for any replica: finds an index that covers every entry committed before the
// request. A replica that has applied that index can serve a read that misses no acknowledged
// write.

import type { IntegerSource } from "../base/ids.ts";
import type { RaftLog } from "../raft/log.ts";
import { isQuorum, type MemberId, type Members, noMember } from "../raft/members.ts";
import type { ReadIndexItem } from "./frame.ts";

/** The part of a replica group that ReadIndex uses. */
interface Group {
  readonly name: string;
  readonly id: MemberId;
  readonly term: number;
  readonly leader: MemberId;
  readonly members: Members;
  readonly log: Pick<RaftLog, "lastIndex" | "loweredQuorum">;
  readonly committed: number;
  readonly isLeading: boolean;
  readonly isServed: boolean;
  read(onDone: (isConfirmed: boolean) => void): void;
}

interface Owner {
  readonly draw: IntegerSource;
  post(to: MemberId, item: ReadIndexItem): void;
}

interface Request {
  readonly id: number;
  readonly onIndex: (index: number) => void;
}

export class ReadIndex {
  readonly #group: Group;
  readonly #owner: Owner;
  #request: Request | null = null;
  #lastId = 0;

  constructor(group: Group, owner: Owner) {
    this.#group = group;
    this.#owner = owner;
  }

  /**
   * Replaces any earlier request. `onIndex` is called at most once, and never while there is no
   * leader with a quorum.
   */
  request(onIndex: (index: number) => void): void {
    // A random start keeps a late response to an earlier process from matching.
    this.#lastId = (this.#lastId || this.#owner.draw.below(2 ** 32)) + 1;
    this.#request = { id: this.#lastId, onIndex };
    this.retry();
  }

  /**
   * Sends the open request again. Messages can be lost and leaders change, so the caller repeats
   * this until it has the index.
   */
  retry(): void {
    const group = this.#group;
    const { leader } = group;
    const id = this.#request?.id;
    if (id === undefined || leader === noMember) {
      return;
    }
    if (group.isLeading) {
      group.read((isConfirmed) => {
        if (isConfirmed) {
          this.#finish(id, group.committed);
        }
      });
      return;
    }
    this.#send("askReadIndex", leader, id, 0);
  }

  receive({ kind, from, id, term, index }: ReadIndexItem): void {
    const group = this.#group;
    if (kind === "readIndex") {
      this.#finish(id, index);
      return;
    }
    if (!(group.isLeading && group.isServed)) {
      return;
    }
    const respond = (): void => this.#send("readIndex", from, id, group.committed);
    const isInThisTerm = (member: MemberId): boolean =>
      member === group.id || (member === from && term === group.term);
    // With three replicas, the leader and the requester are a quorum, which rules out a newer
    // leader without another round trip.
    if (isQuorum(group.members, isInThisTerm, group.log.loweredQuorum)) {
      respond();
    } else {
      group.read((isConfirmed) => {
        if (isConfirmed) {
          respond();
        }
      });
    }
  }

  #send(kind: ReadIndexItem["kind"], to: MemberId, id: number, index: number): void {
    const { name, id: from, term } = this.#group;
    this.#owner.post(to, { kind, group: name, from, to, id, term, index });
  }

  #finish(id: number, index: number): void {
    const request = this.#request;
    if (request?.id === id) {
      this.#request = null;
      request.onIndex(index);
    }
  }
}
