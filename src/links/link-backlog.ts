// Keeps the messages for an outbound gateway or a hub while the link moves, and sends them on the
// next link. Clients are paused meanwhile, but streams continue to send acknowledgements and
// deliveries.

import { concatBytes } from "../base/bytes.ts";
import { textAt } from "../base/text.ts";
import type { Broker } from "../broker/broker.ts";
import type { Connection } from "../broker/connection/connection.ts";
import { takeFinalWrites } from "../broker/connection/final-writes.ts";
import { linkSlotOptions } from "../broker/connection/slot-options.ts";
import type { SlotIndex } from "../wasm/fabric-handles.ts";
import type { LinkOptions } from "../wasm/fabric-links.ts";

/**
 * A link that moves keeps at most this much. Beyond it, the move ends, and messages are lost until
 * the next link is connected.
 */
const maxBacklogBytes = 64 * 1024 * 1024;
/** One step sends this much. A frame counts as at least `minFrameBytes`. */
const stepBytes = 2 * 1024 * 1024;
const minFrameBytes = 512;
const lineFeed = 0x0a;

export interface MovingLink {
  readonly connection: Connection;
  readonly linkOptions: LinkOptions;
  /** Writes all messages to this slot, or with null to the usual connections again. */
  divertAll(to: SlotIndex | null): void;
  /** The connection for a frame with this first argument. Null if the frame must not be sent. */
  carrierOf(accountOrSubject: string): Connection | null;
  log(level: "warn", text: string): void;
}

export class LinkBacklog {
  readonly #broker: Broker;
  /** Has no connection. The fabric writes the leaving link's frames to its outbox. */
  readonly #slot: SlotIndex;
  readonly #collecting: Disposable;
  /** Each contains whole frames. */
  readonly #chunks: Uint8Array[] = [];
  #bytes = 0;
  #latest: MovingLink;

  /** Throws FabricFull. */
  constructor(broker: Broker, leaving: MovingLink, onFull: () => void) {
    const { fabric, flushList, globalAccount } = broker;
    this.#broker = broker;
    this.#latest = leaving;
    this.#slot = fabric.openSlot({ ...linkSlotOptions(globalAccount), headers: true });
    fabric.links.open(this.#slot, { ...leaving.linkOptions, peer: "" });
    leaving.divertAll(this.#slot);
    this.#collecting = flushList.beforeFlush(
      () => this.#collect(),
      () => {
        if (this.#bytes > maxBacklogBytes) {
          onFull();
        }
      },
    );
  }

  onJoined(next: MovingLink): void {
    this.#latest = next;
    // The interest of both links applies until the new one is complete.
    next.divertAll(this.#slot);
  }

  /** Sends the oldest messages on the latest link. Returns whether more remain. */
  sendSome(): boolean {
    this.#send(stepBytes);
    return this.#bytes > 0;
  }

  /** Sends the remaining messages on the latest link, or drops them if that is closed. */
  end(): void {
    const link = this.#latest;
    this.#collecting[Symbol.dispose]();
    this.#collect();
    if (!link.connection.isClosed) {
      link.divertAll(null);
      this.#send(Number.POSITIVE_INFINITY);
    } else if (this.#bytes > 0) {
      const cause =
        this.#bytes > maxBacklogBytes
          ? "the buffer is full"
          : "no other server was reached in time";
      link.log(
        "warn",
        `Dropped ${this.#bytes} bytes of messages that waited for a new link: ${cause}`,
      );
    }
    this.#broker.fabric.closeSlot(this.#slot);
  }

  #collect(): void {
    const blocks = takeFinalWrites(this.#broker.fabric, this.#slot, false, () => 0);
    if (blocks.length > 0) {
      const chunk = concatBytes(blocks);
      this.#chunks.push(chunk);
      this.#bytes += chunk.length;
    }
  }

  #send(maxBytes: number): void {
    for (let left = maxBytes; left > 0;) {
      const [chunk] = this.#chunks;
      if (chunk === undefined) {
        return;
      }
      const payload = chunk.indexOf(lineFeed) + 1;
      const words = textAt(chunk, 0, payload).split(" ");
      const end = payload + Number(words.at(-1)) + "\r\n".length;
      this.#latest.carrierOf(words[1] ?? "")?.write(chunk.subarray(0, end));
      left -= Math.max(minFrameBytes, end);
      this.#bytes -= end;
      if (end < chunk.length) {
        this.#chunks[0] = chunk.subarray(end);
      } else {
        this.#chunks.shift();
      }
    }
  }
}
