// Manages the compression of one link. It is negotiated by the first INFO of each side and starts
// at a point when neither side is sending anything else.

import { accepted, type Result, refused } from "../../base/result.ts";
import type { Connection } from "../../broker/connection/connection.ts";
import type { CompressionMode, CompressionOptions } from "../../config/options/link-options.ts";
import type { Host } from "../../ports/host.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import { CompressedSocket } from "./compressed-socket.ts";

/** The mode used for writing. Each side chooses its own and can read all of them. */
type WritingMode = "s2_uncompressed" | "s2_fast" | "s2_better" | "s2_best";

/** The negotiated mode. "not supported" means that the other server advertised none. */
type AgreedMode = WritingMode | "off" | "not supported";

/** Ordered from least to most compression. */
const levels: readonly WritingMode[] = ["s2_uncompressed", "s2_fast", "s2_better", "s2_best"];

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

  /** The mode shown in monitoring; null until it is negotiated. */
  get agreed(): AgreedMode | null {
    return this.#agreed;
  }

  /** The mode to send in INFO. Before negotiation, it is the configured one. */
  get advertisedMode(): string {
    const { mode } = this.#options;
    return this.#agreed === null || mode === "s2_auto" ? mode : this.#agreed;
  }

  /**
   * Negotiates with the mode from the peer's first INFO. True means that compression has started
   * and `sendInfo` has written this server's INFO. The peer then sends another INFO that replaces
   * its first, and nothing else may be written before that arrives. On failure, returns an error to
   * send to the peer.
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
    // The dialling side announces its choice uncompressed.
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
      { s2: compression.s2, timers },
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

  /** Before the first PONG, the time since the connection opened is used as the round-trip time. */
  #byRoundTrip(): WritingMode {
    const { roundTripMillis, startMillis } = this.#connection;
    const sinceStart = this.#host.clock.monotonicMillis() - startMillis;
    return modeByRoundTrip(roundTripMillis || sinceStart, this.#options);
  }

  /** Call this after each new measurement of the round-trip time. */
  measured(): void {
    if (this.#socket !== null && this.#options.mode === "s2_auto") {
      this.#write(this.#byRoundTrip());
    }
  }

  /** Applies reloaded options. Returns false if the link must reconnect to negotiate again. */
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

/**
 * Selects a link's compression mode from the modes that both servers advertise and, for s2_auto,
 * from the round-trip time. `advertised` is the other server's mode. An unknown mode is rejected.
 */
export function selectCompression(
  own: CompressionMode,
  advertised: string,
): Result<AgreedMode | "s2_auto", string> {
  if (advertised === "" || advertised === "not supported") {
    return accepted("not supported");
  }
  if (own === "off" || advertised === "off") {
    return accepted("off");
  }
  const asked = [...levels, "s2_auto" as const].find((mode) => mode === advertised);
  if (asked === undefined && advertised !== "accept") {
    return refused(`unsupported route compression mode "${advertised}"`);
  }
  if (own !== "accept") {
    return accepted(own);
  }
  return accepted(asked === "s2_auto" ? "s2_fast" : (asked ?? "off"));
}

/**
 * Each threshold is the highest round-trip time for its level; 0 skips the level. Above the last
 * threshold the best level is used, or that threshold's own level if there are fewer than three.
 */
export function modeByRoundTrip(
  roundTripMillis: number,
  { thresholdsMillis }: CompressionOptions,
): WritingMode {
  const found = thresholdsMillis.findIndex((max) => max > 0 && roundTripMillis <= max);
  const aboveAll = thresholdsMillis.length < 3 ? thresholdsMillis.length - 1 : levels.length - 1;
  return levels[found < 0 ? aboveAll : found] ?? "s2_best";
}
