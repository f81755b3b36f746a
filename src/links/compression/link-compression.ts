// The compression of one link: agreed on by the first INFO of each side, and begun at the moment when neither says anything
// else. What INFO says besides, the link's session knows.

import { accepted, type Result } from "../../base/result.ts";
import type { Connection } from "../../broker/connection/connection.ts";
import type { CompressionOptions } from "../../config/options/link-options.ts";
import type { Host } from "../../ports/host.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import { S2Chunks } from "../../wasm/s2-chunks.ts";
import { CompressedSocket } from "./compressed-socket.ts";
import {
  type AgreedMode,
  modeByRoundTrip,
  selectCompression,
  type WritingMode,
} from "./compression-mode.ts";

export class LinkCompression {
  readonly #host: Pick<Host, "compression" | "timers" | "clock">;
  readonly #fabric: Fabric;
  readonly #connection: Connection;
  #options: CompressionOptions;
  #agreed: AgreedMode | null = null;
  #socket: CompressedSocket | null = null;

  constructor(
    host: Pick<Host, "compression" | "timers" | "clock">,
    fabric: Fabric,
    options: CompressionOptions,
    connection: Connection,
  ) {
    this.#host = host;
    this.#fabric = fabric;
    this.#options = options;
    this.#connection = connection;
  }

  /** As pages show it; null before anything was agreed. */
  get agreed(): AgreedMode | null {
    return this.#agreed;
  }

  /** Otherwise no other server can want it. */
  get isPossible(): boolean {
    return this.#options.mode !== "off";
  }

  /** What INFO says of it: before anything is agreed, what is configured here. */
  get advertisedMode(): string {
    const { mode } = this.#options;
    return this.#agreed === null || mode === "s2_auto" ? mode : this.#agreed;
  }

  /**
   * Takes what the first INFO of the other server says. True: all goes on compressed, this server's INFO was written by
   * `tell`, and another one comes that counts in the place of the first; nothing else may be written before that. A refusal
   * is for the other server to read.
   */
  agree(remote: string, isDialled: boolean, sendInfo: () => void): Result<boolean, string> {
    const selected = selectCompression(this.#options.mode, remote);
    if (!selected.ok) {
      return selected;
    }
    const { value } = selected;
    this.#agreed = value === "s2_auto" ? this.#byRoundTrip() : value;
    if (this.#agreed === "off" || this.#agreed === "not supported") {
      return accepted(false);
    }
    // Who dialled tells in clear what he chose.
    if (isDialled) {
      sendInfo();
    }
    this.#begin(this.#agreed);
    if (!isDialled) {
      sendInfo();
    }
    return accepted(true);
  }

  #begin(mode: WritingMode): void {
    const { compression, timers } = this.#host;
    const connection = this.#connection;
    this.#socket = new CompressedSocket(
      { chunks: S2Chunks.shared(compression.s2Module), timers },
      connection.socket,
      connection,
      this.#fabric.pendingBytes(connection.slot),
    );
    connection.socket = this.#socket;
    this.#write(mode);
  }

  #write(mode: WritingMode): void {
    this.#agreed = mode;
    if (this.#socket !== null) {
      this.#socket.compresses = mode !== "s2_uncompressed";
    }
  }

  /** Before the first PONG, it is what the greeting took. */
  #byRoundTrip(): WritingMode {
    const { roundTripMillis, startMillis } = this.#connection;
    const sinceStart = this.#host.clock.monotonicMillis() - startMillis;
    return modeByRoundTrip(roundTripMillis || sinceStart, this.#options);
  }

  /** The round trip was measured again. */
  measured(): void {
    if (this.#socket !== null && this.#options.mode === "s2_auto") {
      this.#write(this.#byRoundTrip());
    }
  }

  /** Takes over another configuration. False: the two servers have to agree anew, by another connection. */
  apply(options: CompressionOptions): boolean {
    const { mode } = options;
    // A reload that only changes TLS settings must not close an uncompressed link.
    const staysUncompressed = this.#socket === null && mode === this.#options.mode;
    this.#options = options;
    if (staysUncompressed || this.#agreed === "not supported" || this.#agreed === mode) {
      return true;
    }
    if (this.#socket === null || mode === "off" || mode === "accept") {
      return false;
    }
    this.#write(mode === "s2_auto" ? this.#byRoundTrip() : mode);
    return true;
  }
}
