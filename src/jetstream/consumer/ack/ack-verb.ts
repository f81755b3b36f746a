// Parses the body of an acknowledgement. The verb is read from bytes; only its argument is converted to a string.

import { utf8Text } from "../../../base/bytes.ts";
import { nanosPerMilli } from "../../../base/time-units.ts";
import { parseGoDuration } from "../../../formats/go-time.ts";
import { parseJsonObject } from "../../../formats/json-fields.ts";

export type AckVerb = "ack" | "nak" | "progress" | "next" | "term" | "unknown";

const otherVerbs = [
  { word: "-NAK", verb: "nak", takesArgument: true },
  { word: "+WPI", verb: "progress", takesArgument: false },
  { word: "+NXT", verb: "next", takesArgument: true },
  { word: "+TERM", verb: "term", takesArgument: true },
  { word: "+OK", verb: "ack", takesArgument: false },
] as const;

export function ackVerbOf(bytes: Uint8Array, start: number, length: number): AckVerb {
  if (length === 0 || (length === 4 && startsWith(bytes, start, length, "+ACK"))) {
    return "ack";
  }
  for (const { word, verb, takesArgument } of otherVerbs) {
    if ((takesArgument || length === word.length) && startsWith(bytes, start, length, word)) {
      return verb;
    }
  }
  return "unknown";
}

/** Returns the text after the verb. */
export function ackArgument(body: Uint8Array, verb: AckVerb): string {
  const word = verb === "term" ? "+TERM" : "-NAK";
  return utf8Text(body.subarray(word.length)).trim();
}

/** Parses `{"delay": nanoseconds}` or a duration such as "10s" into milliseconds. Returns null if it is neither. */
export function delayOf(argument: string): number | null {
  if (!argument.startsWith("{")) {
    const nanos = parseGoDuration(argument);
    return nanos === null ? null : Number(nanos) / nanosPerMilli;
  }
  const parsed = parseJsonObject(argument);
  if (!parsed.ok) {
    return null;
  }
  const key = Object.keys(parsed.value).find((name) => name.toLowerCase() === "delay");
  const delay = key === undefined ? 0 : parsed.value[key];
  return typeof delay === "number" && Number.isInteger(delay) ? delay / nanosPerMilli : null;
}

function startsWith(bytes: Uint8Array, start: number, length: number, word: string): boolean {
  if (length < word.length) {
    return false;
  }
  for (let at = 0; at < word.length; at++) {
    if (bytes[start + at] !== word.charCodeAt(at)) {
      return false;
    }
  }
  return true;
}
