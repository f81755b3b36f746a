// Defines how a push consumer limits its bytes in flight, and implements the flow control of
// nats-server: one request at a time, and a window that doubles with each response.

import type { FlowState } from "../../stream/receiver-state.ts";

/** The largest flow control window. */
export const maxWindowBytes: number = 32 * 1024 * 1024;
const firstWindowBytes: number = maxWindowBytes / 16;

export interface FlowOwner {
  /** Whether the consumer can deliver nothing more until a response acknowledges its messages. */
  readonly needsAcks: boolean;
  /** Sends a flow control request and returns its reply subject. */
  sendRequest(): string;
  wantPump(): void;
}

export interface FlowControl {
  /** If false, the consumer is pumped when that changes. */
  readonly isOpen: boolean;
  /** The bytes that may be sent before a request is due or the window is full. */
  readonly allowanceBytes: number;
  /** The reply subject of the oldest unanswered request, or "" if there is none. */
  readonly unanswered: string;
  sent(bytes: number): void;
  request(): void;
  /**
   * Returns false if no such request is unanswered. `arrivedMillis` is when the request arrived, on
   * the receiver's clock.
   */
  answered(subject: string, arrivedMillis: number | null): boolean;
}

export class DoublingFlow implements FlowControl {
  unanswered = "";
  readonly #owner: FlowOwner;
  #windowBytes = firstWindowBytes;
  #bytesInFlight = 0;
  /** The number of bytes in flight that the response will confirm. */
  #requestBytes = 0;

  constructor(owner: FlowOwner) {
    this.#owner = owner;
  }

  get state(): FlowState {
    return {
      windowBytes: this.#windowBytes,
      bytesInFlight: this.#bytesInFlight,
      requestBytes: this.#requestBytes,
      unanswered: this.unanswered,
    };
  }

  set state({ windowBytes, bytesInFlight, requestBytes, unanswered }: FlowState) {
    this.#windowBytes = windowBytes;
    this.#bytesInFlight = bytesInFlight;
    this.#requestBytes = requestBytes;
    this.unanswered = unanswered;
  }

  get isOpen(): boolean {
    return this.#bytesInFlight <= this.#windowBytes;
  }

  get allowanceBytes(): number {
    return this.#windowBytes / (this.unanswered === "" ? 2 : 1) - this.#bytesInFlight;
  }

  sent(bytes: number): void {
    this.#bytesInFlight += bytes;
    if (this.unanswered !== "") {
      if (this.#bytesInFlight - this.#requestBytes >= this.#windowBytes) {
        this.#requestBytes += bytes;
      }
    } else if (this.#owner.needsAcks || this.allowanceBytes < 0) {
      this.request();
    }
  }

  request(): void {
    this.#requestBytes = this.#bytesInFlight;
    this.unanswered = this.#owner.sendRequest();
  }

  answered(subject: string): boolean {
    if (subject !== this.unanswered) {
      return false;
    }
    this.#windowBytes = Math.min(this.#windowBytes * 2, maxWindowBytes);
    this.#bytesInFlight = Math.max(0, this.#bytesInFlight - this.#requestBytes);
    this.unanswered = "";
    this.#requestBytes = 0;
    return true;
  }
}
