// Writes and parses the reply subject on which a delivered message is acknowledged. The subject
// carries the message's metadata as numeric tokens. It is processed as bytes, without creating
// strings.
//
//   $JS.ACK.<stream>.<consumer>.<deliveries>.<stream seq>.<consumer seq>.<nanoseconds>.<pending>
//   $JS.ACK.<domain>.<account hash>.<stream>.<consumer>.<the same five>
//
// In the long form, "_" means no domain, and more tokens may follow.

import { utf8Bytes } from "../../../base/text.ts";
import { microsPerMilli, microsPerSecond, nanosPerMicro } from "../../../base/time-units.ts";
import { digitsOf, writeDigits, writeThreeDigits } from "../../../formats/digits.ts";
import type { MessageView } from "../../store/message-view.ts";

const dot = 0x2e;
const zero = 0x30;
const nine = 0x39;
/** Five numbers of at most 20 digits, and their dots. */
const maxNumbersBytes = 5 * 21;
/** The number of digits after the seconds in a timestamp. */
const nanoDigits = 9;

/** The space reserved for the destination subject in front of the acknowledgement subject. */
const reservedReceiverBytes = 128;
const noBytes: Uint8Array = new Uint8Array(0);

export interface AckSubjectNames {
  readonly stream: string;
  readonly consumer: string;
  readonly domain: string;
  readonly accountHash: string;
  readonly namesDomain: boolean;
}

export class AckSubject {
  /** The subject last written is at offset `start` and is `length` bytes long. */
  readonly bytes: Uint8Array;
  readonly start: number = reservedReceiverBytes;
  readonly #numbersStart: number;
  readonly #deliveries: NumberText = new NumberText();
  readonly #sequence: NumberText = new NumberText();
  readonly #consumerSequence: NumberText = new NumberText();
  readonly #pending: NumberText = new NumberText();
  /**
   * The start, in microseconds, of the second whose digits are in `bytes` from #timeStart to
   * #timeEnd.
   */
  #secondMicros = 0;
  #timeStart = -1;
  #timeEnd = 0;
  #length = 0;
  #receiver: Uint8Array = noBytes;
  #receiverStart = reservedReceiverBytes;

  constructor(names: AckSubjectNames) {
    const prefix = utf8Bytes(ackPrefix(names));
    this.bytes = new Uint8Array(reservedReceiverBytes + prefix.length + maxNumbersBytes);
    this.bytes.set(prefix, reservedReceiverBytes);
    this.#numbersStart = reservedReceiverBytes + prefix.length;
  }

  get length(): number {
    return this.#length;
  }

  write(message: MessageView, deliveries: number, consumerSequence: number, pending: number): void {
    const { bytes } = this;
    let at = this.#deliveries.write(bytes, this.#numbersStart, deliveries);
    bytes[at] = dot;
    at = this.#sequence.write(bytes, at + 1, message.sequence);
    bytes[at] = dot;
    at = this.#consumerSequence.write(bytes, at + 1, consumerSequence);
    bytes[at] = dot;
    at = this.#writeTime(at + 1, message.timeMicros, message.restNanos);
    bytes[at] = dot;
    this.#length = this.#pending.write(bytes, at + 1, pending) - this.start;
  }

  /**
   * Places the destination subject directly before the acknowledgement subject, so that both can be
   * copied in one piece. It is cached by identity, because most messages go to the same destination
   * as the previous one, so its bytes must not change. Returns its offset, or -1 if it does not
   * fit.
   */
  offsetOf(receiver: Uint8Array): number {
    if (receiver !== this.#receiver) {
      this.#receiver = receiver;
      this.#receiverStart = this.start - receiver.length;
      for (let at = 0; at < receiver.length && this.#receiverStart >= 0; at++) {
        this.bytes[this.#receiverStart + at] = receiver[at] ?? 0;
      }
    }
    return Math.max(-1, this.#receiverStart);
  }

  /**
   * Writes the timestamp in nanoseconds. The fraction of a second uses 32-bit integer arithmetic,
   * which is the fastest.
   */
  #writeTime(start: number, timeMicros: number, restNanos: number): number {
    const { bytes } = this;
    let rest = timeMicros - this.#secondMicros;
    if (!(rest >= 0 && rest < microsPerSecond && start === this.#timeStart)) {
      rest = timeMicros % microsPerSecond;
      if (rest === timeMicros) {
        // A time in the first second of 1970, from a clock that was never set, has no digits for
        // the seconds.
        return this.#writeEarly(start, timeMicros * nanosPerMicro + restNanos);
      }
      const seconds = (timeMicros - rest) / microsPerSecond;
      const digits = digitsOf(seconds);
      writeDigits(bytes, start, digits, seconds);
      this.#secondMicros = timeMicros - rest;
      this.#timeStart = start;
      this.#timeEnd = start + digits;
    }
    const at = this.#timeEnd;
    const micros = rest | 0;
    const millis = (micros / microsPerMilli) | 0;
    writeThreeDigits(bytes, at, millis);
    writeThreeDigits(bytes, at + 3, micros - millis * microsPerMilli);
    writeThreeDigits(bytes, at + 6, restNanos);
    return at + nanoDigits;
  }

  #writeEarly(start: number, nanos: number): number {
    const digits = digitsOf(nanos);
    writeDigits(this.bytes, start, digits, nanos);
    this.#timeStart = -1;
    return start + digits;
  }
}

/**
 * Writes one numeric token. Usually only its last digit differs from the previous message, so only
 * that digit is rewritten.
 */
class NumberText {
  #start = -1;
  #end = 0;
  #value = 0;

  /** Returns the offset after the number. */
  write(bytes: Uint8Array, start: number, value: number): number {
    if (start === this.#start) {
      const last = this.#end - 1;
      const digit = (bytes[last] ?? 0) + value - this.#value;
      if (digit >= zero && digit <= nine) {
        bytes[last] = digit;
        this.#value = value;
        return this.#end;
      }
    }
    const digits = digitsOf(value);
    writeDigits(bytes, start, digits, value);
    this.#value = value;
    this.#start = start;
    this.#end = start + digits;
    return this.#end;
  }
}

/** Returns the part of the subject before the numeric tokens. */
export function ackPrefix(names: AckSubjectNames): string {
  return `$JS.ACK.${ackTokens(names)}.`;
}

/** Returns the wildcard subject that matches all acknowledgements of this form. */
export function ackPattern(names: AckSubjectNames): string {
  return `${ackPrefix(names)}*.*.*.*.${names.namesDomain ? ">" : "*"}`;
}

export function flowControlPrefix(names: AckSubjectNames): string {
  return `$JS.FC.${ackTokens(names)}.`;
}

function ackTokens(names: AckSubjectNames): string {
  const asset = `${names.stream}.${names.consumer}`;
  const domain = names.domain === "" ? "_" : names.domain;
  return names.namesDomain ? `${domain}.${names.accountHash}.${asset}` : asset;
}

/**
 * Parses the numbers in an acknowledgement subject that identify the message. The object is reused.
 */
export class AckNumbers {
  deliveries = 0;
  streamSequence = 0;
  consumerSequence = 0;
  #bytes: Uint8Array = new Uint8Array(0);
  #at = 0;
  #end = 0;

  /** `start` is the offset of the first numeric token. Returns false if the tokens are invalid. */
  read(bytes: Uint8Array, start: number, end: number): boolean {
    this.#bytes = bytes;
    this.#at = start;
    this.#end = end;
    this.deliveries = this.#number();
    this.streamSequence = this.#number();
    this.consumerSequence = this.#number();
    return this.deliveries >= 0 && this.streamSequence > 0 && this.consumerSequence >= 0;
  }

  /**
   * Parses one token and advances past the following dot. Returns -1 if it is not a valid number.
   */
  #number(): number {
    const bytes = this.#bytes;
    const end = this.#end;
    let at = this.#at;
    let value = 0;
    for (; at < end; at++) {
      const byte = bytes[at] ?? 0;
      if (byte === dot) {
        break;
      }
      const digit = byte - zero;
      if (digit < 0 || digit > 9) {
        value = Number.NaN;
      }
      value = value * 10 + digit;
    }
    const isEmpty = at === this.#at;
    this.#at = at + 1;
    return isEmpty || !(value <= Number.MAX_SAFE_INTEGER) ? -1 : value;
  }
}
