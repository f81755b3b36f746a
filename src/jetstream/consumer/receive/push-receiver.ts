// Implements the receiver of a push consumer. It is active while the deliver subject has subscribers. With flow control, it
// limits the bytes in flight until the client responds to a flow control request.

import type { Random } from "../../../ports/random.ts";
import type { ConsumerConfig } from "../config/consumer-config.ts";
import { latinBytes } from "../latin-bytes.ts";
import type { MessageSender } from "../message-sender.ts";
import type { Receiver } from "./receiver.ts";
import { idleHeartbeat, status } from "./status-headers.ts";

/** The largest flow control window. The window doubles with each response until it reaches this size. */
const maxWindowBytes = 32 * 1024 * 1024;
const firstWindowBytes: number = maxWindowBytes / 16;
const tokenAlphabet = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const tokenLength = 4;

export interface PushDeps {
  readonly sender: MessageSender;
  readonly random: Random;
  readonly config: ConsumerConfig;
  /** "$JS.FC.<...>.", to which a random token is appended. */
  readonly flowControlPrefix: string;
  readonly ackPending: number;
  readonly lastConsumerSequence: number;
  readonly lastStreamSequence: number;
  /** The last message reached no subscriber. */
  onNoInterest(): void;
}

export class PushReceiver implements Receiver {
  readonly pinId = "";
  readonly #deps: PushDeps;
  #to: Uint8Array;
  readonly #hasFlowControl: boolean;
  #window = firstWindowBytes;
  #onTheWay = 0;
  /** The reply subject of the outstanding flow control request, or "" if there is none. */
  #asked = "";
  /** The number of bytes in flight that the response will confirm. */
  #answers = 0;
  isActive: boolean;

  constructor(deps: PushDeps, isActive: boolean) {
    this.#deps = deps;
    this.#to = latinBytes(deps.config.deliverSubject);
    this.#hasFlowControl = deps.config.flowControl;
    this.isActive = isActive;
  }

  /** Switches to the new deliver subject after a configuration update. */
  retarget(isActive: boolean): void {
    this.#to = latinBytes(this.#deps.config.deliverSubject);
    this.isActive = isActive;
  }

  get isReady(): boolean {
    return this.isActive && !(this.#hasFlowControl && this.#onTheWay > this.#window);
  }

  choose(): Uint8Array {
    return this.#to;
  }

  delivered(size: number): void {
    if (this.#hasFlowControl) {
      this.#count(size + this.#to.length);
    }
  }

  lost(): void {
    this.isActive = false;
    this.#deps.onNoInterest();
  }

  ranDry(): void {
    // A push client learns from idle heartbeats that there are no messages.
  }

  stop(): void {
    this.isActive = false;
  }

  /** Sends an idle heartbeat with the last delivered sequences. Returns the number of subscribers that received it. */
  sendHeartbeat(): number {
    const { sender, lastConsumerSequence, lastStreamSequence, config, ackPending } = this.#deps;
    const header = idleHeartbeat(lastConsumerSequence, lastStreamSequence, this.#asked);
    const receivers = sender.sendStatus(this.#to, header);
    if (config.ackPolicy === "flow_control" && ackPending > 0 && this.#asked === "") {
      this.#ask();
    }
    return receivers;
  }

  /** Handles a flow control response. Returns false if it does not match the outstanding request. */
  answered(subject: string): boolean {
    if (this.#asked === "" || subject !== this.#asked) {
      return false;
    }
    this.#window = Math.min(this.#window * 2, maxWindowBytes);
    this.#onTheWay = Math.max(0, this.#onTheWay - this.#answers);
    this.#asked = "";
    this.#answers = 0;
    return true;
  }

  #count(bytes: number): void {
    this.#onTheWay += bytes;
    if (this.#asked !== "") {
      if (this.#onTheWay - this.#answers >= this.#window) {
        this.#answers += bytes;
      }
      return;
    }
    const { config, ackPending } = this.#deps;
    const isFull =
      config.ackPolicy === "flow_control" &&
      config.maxAckPending > 0 &&
      ackPending >= config.maxAckPending;
    if (isFull || this.#onTheWay > this.#window / 2) {
      this.#ask();
    }
  }

  #ask(): void {
    const { random, sender, flowControlPrefix } = this.#deps;
    let token = "";
    for (let at = 0; at < tokenLength; at++) {
      token += tokenAlphabet.charAt(random.below(tokenAlphabet.length));
    }
    this.#asked = flowControlPrefix + token;
    this.#answers = this.#onTheWay;
    sender.sendStatus(this.#to, status.flowControlRequest, latinBytes(this.#asked));
  }
}
