// Writes a connection's outbox to its socket, and reports the socket's progress for back-pressure.
// When the output ends, it keeps the final bytes until the socket has accepted them.

import type { Clock } from "../../ports/clock.ts";
import type { Socket } from "../../ports/network.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import type { LimitedInput } from "../rate/limited-input.ts";
import type { ProtocolTrace } from "../session/protocol-trace.ts";
import { type FinalWrites, takeFinalWrites } from "./final-writes.ts";
import type { FlushList, FlushTarget } from "./flush-list.ts";
import type { Lingering } from "./lingering.ts";
import type { Receiver } from "./receiver.ts";
import type { SlowConsumers } from "./slow-consumer.ts";

/**
 * A chunk no longer than a PING postpones the next keepalive PING but does not count as activity. A
 * PONG does neither.
 */
export const pingLength = 6;

export interface OutputDeps {
  readonly fabric: Fabric;
  readonly clock: Clock;
  readonly flushList: FlushList;
  readonly slowConsumers: SlowConsumers;
  readonly lingering: Lingering;
}

/** The part of a connection that its output uses. */
interface Writer extends FlushTarget, Receiver {
  readonly socket: Socket;
  readonly limited: LimitedInput | null;
  lastActiveMillis: number;
  writeFailed(): void;
}

export class ConnectionOutput {
  trace: ProtocolTrace | null = null;
  readonly #connection: Writer;
  readonly #deps: OutputDeps;
  #isEnded = false;
  #finalWrites: FinalWrites | null = null;

  constructor(connection: Writer, deps: OutputDeps) {
    this.#connection = connection;
    this.#deps = deps;
  }

  /** The socket gets no more bytes, although the connection may stay for the rest of its input. */
  get isEnded(): boolean {
    return this.#isEnded;
  }

  flush(): void {
    const connection = this.#connection;
    const { fabric, slowConsumers, flushList } = this.#deps;
    while (!connection.isClosed) {
      const waiting = fabric.outboxLength(connection.slot);
      if (waiting === 0) {
        break;
      }
      const length = flushList.shareOf(connection, waiting);
      if (length === 0) {
        slowConsumers.onPutOff(connection);
        return;
      }
      const taken = this.#writeBlock(length);
      if (taken < 0) {
        this.#isEnded = true;
        connection.writeFailed();
        continue;
      }
      if (taken > 0) {
        fabric.took(connection.slot, taken);
        flushList.wrote(taken);
        slowConsumers.onProgress(connection, taken);
      }
      if (taken < length) {
        slowConsumers.onShortWrite(connection);
        return;
      }
    }
    if (connection.blockedState !== null) {
      slowConsumers.onUnblocked(connection);
    }
  }

  /** Discards all further output. */
  end(): void {
    this.#isEnded = true;
    this.#deps.slowConsumers.onUnblocked(this.#connection);
  }

  /** Returns the number of bytes that the socket accepted, or -1 if it is closed. */
  #writeBlock(length: number): number {
    if (this.#isEnded) {
      return length;
    }
    const connection = this.#connection;
    const { fabric } = this.#deps;
    const bytes = fabric.outboxBytes(connection.slot);
    const offset = fabric.outboxOffset(connection.slot);
    const taken = connection.socket.write(bytes, offset, length);
    if (taken < 0) {
      return taken;
    }
    connection.limited?.deliveries?.scanner.scan(bytes.subarray(offset, offset + taken));
    if (taken > 0 && this.trace !== null) {
      this.trace.sent(bytes.subarray(offset, offset + taken));
    }
    if (taken > pingLength) {
      connection.lastActiveMillis = this.#deps.clock.monotonicMillis();
    }
    return taken;
  }

  /** Writes what the socket accepts now, beyond the turn's budget. */
  writeAvailable(): void {
    const { fabric } = this.#deps;
    const { slot } = this.#connection;
    for (let length = fabric.outboxLength(slot); length > 0; length = fabric.outboxLength(slot)) {
      const taken = this.#writeBlock(length);
      if (taken > 0) {
        fabric.took(slot, taken);
      }
      if (taken < length) {
        return;
      }
    }
  }

  /**
   * Copies out the bytes that the socket does not accept now, because the slot is about to be
   * closed.
   */
  takeFinalWrites(): Uint8Array[] {
    const connection = this.#connection;
    const write = (length: number): number => this.#writeBlock(length);
    return takeFinalWrites(
      this.#deps.fabric,
      connection.slot,
      connection.blockedState !== null,
      write,
    );
  }

  sendFinalWrites(finalWrites: FinalWrites): void {
    const connection = this.#connection;
    if (finalWrites.write(connection.socket)) {
      this.#finalWrites = null;
      this.#deps.lingering.finish(connection.socket, finalWrites.reason);
    } else if (this.#finalWrites === null) {
      this.#finalWrites = finalWrites;
      this.#deps.lingering.giveUpLater(connection.socket);
    }
  }

  get hasFinalWrites(): boolean {
    return this.#finalWrites !== null;
  }

  continueFinalWrites(): void {
    if (this.#finalWrites !== null) {
      this.sendFinalWrites(this.#finalWrites);
    }
  }

  dropFinalWrites(): void {
    this.#finalWrites = null;
  }
}
