// Parses the traffic on gateway connections and reports which messages crossed them.

import type { SimulatedNetwork } from "../host/simulated-network.ts";

export interface Crossing {
  /** The server that it reached. */
  readonly address: string;
  readonly subject: string;
  readonly body: string;
}

export class GatewayCrossings {
  #seen: Crossing[] = [];
  /** The unparsed input at each end of a connection. */
  readonly #texts: Map<string, string> = new Map();

  constructor(network: SimulatedNetwork, port: number) {
    const { onBytes } = network;
    network.onBytes = (bytes, to, from) => {
      onBytes(bytes, to, from);
      if (to.port === port || from.port === port) {
        const end = `${to.address}:${to.port} ${from.address}:${from.port}`;
        const text = (this.#texts.get(end) ?? "") + Buffer.from(bytes).toString("latin1");
        this.#texts.set(end, this.#read(to.address, text));
      }
    };
  }

  /** Returns the crossings since the last call. */
  take(): readonly Crossing[] {
    const seen = this.#seen;
    this.#seen = [];
    return seen;
  }

  /** Parses the complete operations and returns the incomplete remainder. */
  #read(address: string, text: string): string {
    let next = 0;
    for (let end = text.indexOf("\r\n"); end >= 0; end = text.indexOf("\r\n", next)) {
      const [verb, , subject = "", ...words] = text.slice(next, end).split(" ");
      if (verb === "RMSG" || verb === "HMSG") {
        const total = Number(words.at(-1));
        const start = end + 2 + (verb === "HMSG" ? Number(words.at(-2)) : 0);
        const last = end + 2 + total;
        if (text.length < last + 2) {
          break;
        }
        this.#seen.push({ address, subject, body: text.slice(start, last) });
        next = last + 2;
      } else {
        next = end + 2;
      }
    }
    return text.slice(next);
  }
}
