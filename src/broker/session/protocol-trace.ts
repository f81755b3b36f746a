// Logs a protocol trace of one connection, one line per operation. It parses the bytes separately,
// so the fast path is unaffected. Secrets in CONNECT are redacted, and input that it cannot parse
// is skipped.

import { concatBytes, utf8Text } from "../../base/bytes.ts";
import { goQuoteBytes } from "../../formats/go-quote.ts";
import type { Log } from "../../ports/log.ts";
import { redactedConnect } from "../../protocol/redaction.ts";
import { calloutSubject } from "../../subjects/reserved.ts";

export interface TraceLimits {
  /** Only the header blocks of messages are shown. */
  readonly traceHeaders: boolean;
  /** 0 means no limit. */
  readonly maxTracedMessageLength: number;
}

const newLine = 0x0a;
const carriageReturn = 0x0d;
const lineEndLength = 2;
/** A header block ends with an empty line. */
const headerEndLength = 4;
/** A line longer than this is not an op. */
const maxLineBytes = 1024 * 1024;

/** The header length and total length declared by a message's control line. */
interface Announced {
  readonly headerLength: number;
  readonly length: number;
  /** An auth callout request, which contains a password. */
  readonly isSecret: boolean;
}

const noPayload = 0;

export class ProtocolTrace {
  readonly #log: Log;
  readonly #label: () => string;
  readonly #in: OpStream;
  readonly #out: OpStream;

  constructor(log: Log, label: () => string, limits: () => TraceLimits) {
    this.#log = log;
    this.#label = label;
    this.#in = new OpStream(limits, (line) => this.#receivedLine(line), this.#write("<<-"));
    this.#out = new OpStream(limits, (line) => this.#sentLine(line), this.#write("->>"));
  }

  received(chunk: Uint8Array): void {
    this.#in.read(chunk);
  }

  sent(chunk: Uint8Array): void {
    this.#out.read(chunk);
  }

  #write(arrow: string): (text: string) => void {
    return (text) => this.#log.trace(`${this.#label()} - ${arrow} ${text}`);
  }

  #receivedLine(line: string): Announced | null {
    const { verb, argument } = opOf(line);
    switch (verb) {
      case "PUB":
      case "HPUB":
        this.#write("<<-")(`[${verb} ${argument}]`);
        return announced(argument, verb === "HPUB");
      case "SUB":
      case "UNSUB":
        this.#write("<<-")(`[${verb} ${argument}]`);
        return null;
      case "CONNECT":
        this.#write("<<-")(`[CONNECT ${redactedConnect(argument)}]`);
        return null;
      case "PING":
      case "PONG":
        this.#write("<<-")(`[${verb}]`);
        return null;
      default:
        return null;
    }
  }

  #sentLine(line: string): Announced | null {
    const { verb, argument } = opOf(line);
    switch (verb) {
      case "MSG":
      case "HMSG":
        this.#write("->>")(`[${verb} ${argument}]`);
        return announced(argument, verb === "HMSG");
      case "+OK":
        this.#write("->>")("[OK]");
        return null;
      case "-ERR":
        this.#write("->>")(`[-ERR ${argument.replace(/^'|'$/g, "")}]`);
        return null;
      case "PING":
      case "PONG":
        this.#write("->>")(`[${verb}]`);
        return null;
      default:
        return null;
    }
  }
}

/** Splits the bytes of one direction into control lines and their payloads. */
class OpStream {
  readonly #limits: () => TraceLimits;
  readonly #onLine: (line: string) => Announced | null;
  readonly #write: (text: string) => void;
  #rest: Uint8Array = new Uint8Array(0);
  #awaited: Announced | null = null;

  constructor(
    limits: () => TraceLimits,
    onLine: (line: string) => Announced | null,
    write: (text: string) => void,
  ) {
    this.#limits = limits;
    this.#onLine = onLine;
    this.#write = write;
  }

  read(chunk: Uint8Array): void {
    let bytes = this.#rest.length === 0 ? chunk : concatBytes([this.#rest, chunk]);
    for (let taken = this.#step(bytes); taken > 0; taken = this.#step(bytes)) {
      bytes = bytes.subarray(taken);
    }
    this.#rest =
      bytes.length > maxLineBytes && this.#awaited === null ? bytes.slice(0, 0) : bytes.slice();
  }

  /** Returns the number of bytes consumed, or 0 if more are needed. */
  #step(bytes: Uint8Array): number {
    if (this.#awaited !== null) {
      const whole = this.#awaited.length + lineEndLength;
      if (bytes.length < whole) {
        return 0;
      }
      if (this.#awaited.isSecret) {
        this.#write("MSG_PAYLOAD: [REDACTED]");
      } else {
        this.#tracePayload(bytes.subarray(0, this.#awaited.length), this.#awaited.headerLength);
      }
      this.#awaited = null;
      return whole;
    }
    const end = bytes.indexOf(newLine);
    if (end === -1) {
      return 0;
    }
    const textEnd = bytes[end - 1] === carriageReturn ? end - 1 : end;
    this.#awaited = this.#onLine(utf8Text(bytes.subarray(0, textEnd)));
    return end + 1;
  }

  #tracePayload(payload: Uint8Array, headerLength: number): void {
    const { traceHeaders, maxTracedMessageLength } = this.#limits();
    const logged = traceHeaders
      ? payload.subarray(0, Math.max(0, headerLength - headerEndLength))
      : payload;
    if (logged.length === 0) {
      return;
    }
    if (maxTracedMessageLength > 0 && logged.length > maxTracedMessageLength) {
      const truncated = goQuoteBytes(logged.subarray(0, maxTracedMessageLength));
      this.#write(`MSG_PAYLOAD: [${truncated.slice(0, -1)}..."]`);
    } else {
      this.#write(`MSG_PAYLOAD: [${goQuoteBytes(logged)}]`);
    }
  }
}

function opOf(line: string): { readonly verb: string; readonly argument: string } {
  const space = line.search(/[ \t]/);
  const verb = space === -1 ? line : line.slice(0, space);
  const argument = space === -1 ? "" : line.slice(space).replace(/^[ \t]+/, "");
  return { verb: verb.toUpperCase(), argument };
}

/**
 * Reads the lengths from the last one or two fields. An invalid number closes the connection
 * anyway.
 */
function announced(argument: string, hasHeaders: boolean): Announced | null {
  const fields = argument.split(/[ \t]+/).filter((field) => field !== "");
  const length = Number(fields.at(-1));
  const headerLength = hasHeaders ? Number(fields.at(-2)) : noPayload;
  return Number.isInteger(length) && Number.isInteger(headerLength) && length >= 0
    ? { length, headerLength, isSecret: fields[0] === calloutSubject }
    : null;
}
