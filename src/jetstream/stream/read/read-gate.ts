// Declares how a replica that may be out of date holds back gets. replica/replica-reads.ts implements it.

/** The size of a group of requests that wait together. */
export interface WaitingSize {
  readonly count: number;
  readonly byteLength: number;
}

export interface ReadGate {
  /** Whether a direct get that arrives now must wait. */
  mustWait(): boolean;
  /** Calls back once, with true if the requests may be served from the local store, and with false if they must fail. */
  wait(size: WaitingSize, onDone: (mayServe: boolean) => void): void;
}
