// Keeps the messages for another cluster while the outbound gateway moves, and sends them on the next one. Clients are paused
// meanwhile, but streams go on acknowledging and delivering.

import { byteTextAt, byteTextOf } from "../../base/byte-text.ts";
import { concatBytes } from "../../base/bytes.ts";
import type { Broker } from "../../broker/broker.ts";
import { takeFinalWrites } from "../../broker/connection/final-writes.ts";
import { linkSlotOptions } from "../../broker/connection/slot-options.ts";
import type { SlotIndex } from "../../wasm/fabric.ts";
import type { MoveBacklog } from "../link-move.ts";
import type { GatewaySession } from "./gateway-session.ts";

/** A gateway that moves keeps at most this much. Beyond it, the move ends, and messages are lost until the next gateway is connected. */
const maxBacklogBytes = 64 * 1024 * 1024;
const lineFeed = 0x0a;

export class GatewayBacklog implements MoveBacklog<GatewaySession> {
  readonly #broker: Broker;
  /** Has no connection. The fabric writes the leaving gateway's frames to its outbox. */
  readonly #slot: SlotIndex;
  readonly #collecting: Disposable;
  /** Each holds whole frames. */
  readonly #chunks: Uint8Array[] = [];
  #bytes = 0;
  #latest: GatewaySession;

  /** Throws FabricFull. */
  constructor(broker: Broker, leaving: GatewaySession, onFull: () => void) {
    const { fabric, flushList, globalAccount } = broker;
    this.#broker = broker;
    this.#latest = leaving;
    this.#slot = fabric.openSlot({ ...linkSlotOptions(globalAccount), headers: true });
    fabric.links.open(this.#slot, { ...leaving.linkOptions, peer: "" });
    leaving.divertAll(this.#slot);
    this.#collecting = flushList.beforeFlush(
      () => this.#collect(),
      () => this.#bytes > maxBacklogBytes && onFull(),
    );
  }

  onJoined(next: GatewaySession): void {
    this.#latest = next;
    // The leaving gateway's interest still applies, so a message would otherwise be sent twice.
    this.#broker.fabric.links.setSuspended(next.connection.slot, true);
  }

  end(): void {
    const { fabric } = this.#broker;
    const gateway = this.#latest;
    this.#collecting[Symbol.dispose]();
    this.#collect();
    if (!gateway.connection.isClosed) {
      gateway.divertAll(null);
      fabric.links.setSuspended(gateway.connection.slot, false);
      for (const chunk of this.#chunks) {
        this.#send(chunk, gateway);
      }
    }
    fabric.closeSlot(this.#slot);
  }

  #collect(): void {
    const blocks = takeFinalWrites(this.#broker.fabric, this.#slot, false, () => 0);
    if (blocks.length > 0) {
      const chunk = concatBytes(blocks);
      this.#chunks.push(chunk);
      this.#bytes += chunk.length;
    }
  }

  /** The frames of the system account take the same connection as its later ones, which would otherwise overtake them. */
  #send(chunk: Uint8Array, { connection, system }: GatewaySession): void {
    const systemName = system && byteTextOf(this.#broker.nameOf(system.account) ?? "");
    for (let at = 0; at < chunk.length; ) {
      const payload = chunk.indexOf(lineFeed, at) + 1;
      if (payload === 0) {
        return;
      }
      const words = byteTextAt(chunk, at, payload - at).split(" ");
      const end = payload + Number(words.at(-1)) + "\r\n".length;
      const carrier = system !== null && words[1] === systemName ? system.connection : connection;
      carrier.write(chunk.subarray(at, end));
      at = end;
    }
  }
}
