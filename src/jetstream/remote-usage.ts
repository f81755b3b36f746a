// Counts the bytes that tiered streams keep in the object store, and enforces the account's and the
// server's limits on them. A stream counts once, however many replicas it has.

/** The usage of all streams of an account, or of a server's JetStream cluster. */
export class RemoteTotals {
  /** The streams that have a replica on this server. */
  here = 0;
  /** The other streams, as their leaders last reported. */
  elsewhere = 0;
  /** The uploads that this server has in progress. */
  uploading = 0;

  get bytes(): number {
    return this.here + this.elsewhere;
  }
}

export interface RemoteRoom {
  readonly bytes: number;
  /** Describes the limit that leaves the least room; "" if there is none. */
  readonly limit: string;
}

/** Counts one stream towards the totals. */
export class RemoteBudget {
  readonly #server: RemoteTotals;
  readonly #account: RemoteTotals;
  readonly #maxOfAccount: () => number;
  #stored = 0;
  #isReleased = false;

  /** A negative limit means no limit. */
  constructor(server: RemoteTotals, account: RemoteTotals, maxOfAccount: () => number) {
    this.#server = server;
    this.#account = account;
    this.#maxOfAccount = maxOfAccount;
  }

  /** Sets the size of the stream's objects. */
  setStored(bytes: number): void {
    const change = this.#isReleased ? 0 : bytes - this.#stored;
    this.#server.here += change;
    this.#account.here += change;
    this.#stored += change;
  }

  /** Keeps other streams from using the space that an upload in progress may take. */
  reserve(bytes: number): Disposable {
    const add = (change: number): void => {
      this.#server.uploading += change;
      this.#account.uploading += change;
    };
    add(bytes);
    return { [Symbol.dispose]: () => add(-bytes) };
  }

  room(maxOfServer: number | null): RemoteRoom {
    const ofServer = roomIn(this.#server, maxOfServer ?? -1, "server");
    const ofAccount = roomIn(this.#account, this.#maxOfAccount(), "account");
    return ofAccount.bytes < ofServer.bytes ? ofAccount : ofServer;
  }

  release(): void {
    this.setStored(0);
    this.#isReleased = true;
  }
}

function roomIn(totals: RemoteTotals, max: number, owner: string): RemoteRoom {
  return max < 0
    ? { bytes: Number.POSITIVE_INFINITY, limit: "" }
    : {
        bytes: max - totals.bytes - totals.uploading,
        limit: `the ${owner}'s max_remote_bytes of ${max} bytes`,
      };
}
