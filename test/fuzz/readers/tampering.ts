// Sits between a simulated socket and a server, and damages some of the protocol operations that
// arrive. It keeps the framing valid, so that the damage reaches the reader of the JSON document,
// header or payload.

import type { Socket, SocketHandlers } from "../../../src/ports/network.ts";
import type { SimulatedRandom } from "../../simulation/host/simulated-random.ts";
import type { Mutator } from "./mutator.ts";

export interface Operation {
  readonly isFromClient: boolean;
  readonly verb: string;
  /** The whole control line. */
  readonly line: string;
}

export interface Tampering {
  readonly random: SimulatedRandom;
  readonly mutator: Mutator;
  /** One in how many such operations is damaged; 0 for none. */
  readonly rateOf: (operation: Operation) => number;
}

const clientPort = 4222;
const withPayload: ReadonlySet<string> = new Set(["PUB", "HPUB", "RMSG", "LMSG", "HMSG"]);

export function tamperedWith(
  socket: Socket,
  handlers: SocketHandlers,
  tampering: Tampering,
): SocketHandlers {
  const reader = new OperationReader(tampering, socket.localPort === clientPort);
  return {
    data: (chunk) => {
      const text = reader.read(Buffer.from(chunk).toString("latin1"));
      if (text !== "") {
        handlers.data(new Uint8Array(Buffer.from(text, "latin1")));
      }
    },
    drain: () => handlers.drain(),
    close: (error) => handlers.close(error),
  };
}

class OperationReader {
  readonly #tampering: Tampering;
  readonly #isFromClient: boolean;
  #text = "";

  constructor(tampering: Tampering, isFromClient: boolean) {
    this.#tampering = tampering;
    this.#isFromClient = isFromClient;
  }

  /** Returns the operations that are complete. */
  read(chunk: string): string {
    this.#text += chunk;
    let output = "";
    for (let next = this.#next(); next !== null; next = this.#next()) {
      output += next;
    }
    return output;
  }

  #next(): string | null {
    const lineEnd = this.#text.indexOf("\r\n");
    const line = this.#text.slice(0, Math.max(0, lineEnd));
    const words = line.split(" ");
    const [verb = ""] = words;
    const end = lineEnd + 2 + (withPayload.has(verb) ? (Number(words.at(-1)) || 0) + 2 : 0);
    if (lineEnd < 0 || end > this.#text.length) {
      return null;
    }
    const whole = this.#text.slice(0, end);
    this.#text = this.#text.slice(end);
    const { random, mutator, rateOf } = this.#tampering;
    const rate = rateOf({ isFromClient: this.#isFromClient, verb, line });
    if (rate === 0 || !random.isOne(rate)) {
      return whole;
    }
    if (withPayload.has(verb) && random.isOne(8)) {
      return `${this.#withOtherToken(words).join(" ")}${whole.slice(lineEnd)}`;
    }
    return withPayload.has(verb)
      ? this.#message(words, whole.slice(lineEnd + 2, -2))
      : `${verb} ${mutator.mutate(line.slice(verb.length + 1))}\r\n`;
  }

  /**
   * Replaces one token of the subject or reply subject, which carry names and numbers in the APIs.
   */
  #withOtherToken(words: readonly string[]): readonly string[] {
    const { random, mutator } = this.#tampering;
    const at = random.pick([...words.keys()].filter((index) => words[index]?.includes(".")));
    const tokens = words[at]?.split(".");
    if (tokens === undefined) {
      return words;
    }
    const token = Buffer.from(mutator.word().replace(/\s/g, "_") || "_").toString("latin1");
    const changed = Math.max(random.below(tokens.length), random.below(tokens.length));
    return words.with(at, tokens.with(changed, token).join("."));
  }

  #message(words: readonly string[], content: string): string {
    const { random, mutator } = this.#tampering;
    const hasHeaders = content.startsWith("NATS/1.0") && /^\d+$/.test(words.at(-2) ?? "");
    let headers = content.slice(0, hasHeaders ? Number(words.at(-2)) : 0);
    let body = content.slice(headers.length);
    if (hasHeaders && random.isOne(2)) {
      const lines = headers.split("\r\n");
      const at = random.below(Math.max(1, lines.length - 2));
      const [name, ...rest] = (lines[at] ?? "").split(": ");
      const value = rest.join(": ");
      const isWhole = value.startsWith("{") || random.isOne(3);
      lines[at] = `${name}: ${isWhole ? mutator.mutate(value) : mutator.word()}`;
      headers = Buffer.from(lines.join("\r\n")).toString("latin1");
    } else {
      body = mutator.mutate(body);
    }
    const sizes = [...(hasHeaders ? [headers.length] : []), headers.length + body.length];
    return `${[...words.slice(0, -sizes.length), ...sizes].join(" ")}\r\n${headers}${body}\r\n`;
  }
}
