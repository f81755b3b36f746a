// Parses, formats and compares the X.509 distinguished names of certificate subjects.

import { textOfBytes, textOfCodePoints, utf8Bytes } from "../base/text.ts";
import { trimEnd } from "../base/trim.ts";

/** One attribute: ["CN", "ann"]. */
type Attribute = readonly [string, string];
/** A relative distinguished name (RDN): a set of attributes, usually just one. */
type Part = readonly Attribute[];

/** The standard attribute types in output order, each followed by its aliases. */
const standing: readonly (readonly string[])[] = [
  ["SERIALNUMBER"],
  ["CN"],
  ["OU"],
  ["O"],
  ["POSTALCODE"],
  ["STREET"],
  ["L"],
  ["ST", "S"],
  ["C"],
];

/** OIDs of attribute types that are printed in dotted form, with DER-encoded values. */
const numbers: Readonly<Record<string, string>> = {
  DC: "0.9.2342.19200300.100.1.25",
  UID: "0.9.2342.19200300.100.1.1",
  EMAILADDRESS: "1.2.840.113549.1.9.1",
};
const printable = /^[A-Za-z0-9 '()+,\-./:=?]*$/;
const printableTag = 0x13;
const utf8Tag = 0x0c;

/** Formats a subject for monitoring: "CN=ann,O=Midge". `subject` lists the certificate's RDNs. */
export function subjectText(subject: readonly string[]): string {
  const others = subject
    .flatMap(partOf)
    .filter(([type]) => standingOf(type) === undefined)
    .map(([type, value]) => `${numbers[type] ?? type}=#${derOf(value)}`);
  return [standardText(subject), ...others.reverse()].filter((text) => text !== "").join(",");
}

/** Like `subjectText`, but omits non-standard attributes. */
export function standardText(subject: readonly string[]): string {
  const attributes = subject.flatMap(partOf);
  return standing
    .flatMap((names) => {
      const values = attributes.filter(([type]) => names.includes(type));
      const text = values.map(([, value]) => `${names[0]}=${escaped(value)}`).join("+");
      return text === "" ? [] : [text];
    })
    .join(",");
}

/**
 * Formats the domain components, "DC=example,DC=com", which some user names append to the subject.
 * "" if there are none.
 */
export function domainText(subject: readonly string[]): string {
  return subject
    .flatMap(partOf)
    .filter(([type]) => type === "DC")
    .map(([type, value]) => `${type}=${value}`)
    .join(",");
}

/** Parses a distinguished name into RDNs. Returns null if it is invalid. */
export function parseName(text: string): readonly Part[] | null {
  const parts = split(text, ",").map(partOf);
  return text !== "" && parts.every((part) => part.length > 0) ? parts : null;
}

/** Two names have the same key if they have the same RDNs, in the same order or in any. */
export interface NameKeys {
  readonly ordered: string;
  readonly unordered: string;
}

export function keysOfName(name: readonly Part[]): NameKeys {
  const keys = name.map(keyOf);
  return { ordered: keys.join(), unordered: keys.toSorted().join() };
}

/** A name is written with its RDNs in the reverse of the certificate's order (RFC 2253). */
export function keysOfSubject(subject: readonly string[]): NameKeys {
  return keysOfName(subject.map(partOf).reverse());
}

function keyOf(part: Part): string {
  return JSON.stringify(part.map(([type, value]) => `${standingOf(type) ?? type}=${value}`).sort());
}

function standingOf(type: string): string | undefined {
  return standing.find((names) => names.includes(type))?.[0];
}

/**
 * Parses "type=value", or several of them joined by "+". Returns an empty list if the text is
 * invalid.
 */
function partOf(text: string): Part {
  const attributes = split(text, "+").map((one): Attribute | null => {
    const separatorAt = one.indexOf("=");
    return separatorAt <= 0
      ? null
      : [one.slice(0, separatorAt).trim().toUpperCase(), plain(one.slice(separatorAt + 1))];
  });
  return attributes.every((one) => one !== null) ? attributes : [];
}

/** Splits at each `sign` that is not escaped with a backslash. */
function split(text: string, sign: string): readonly string[] {
  const parts = [""];
  for (let at = 0; at < text.length; at++) {
    const letter = text[at] ?? "";
    if (letter === sign) {
      parts.push("");
    } else {
      const isEscaped = letter === "\\" && at + 1 < text.length;
      parts[parts.length - 1] += isEscaped ? letter + text[at + 1] : letter;
      at += isEscaped ? 1 : 0;
    }
  }
  return parts;
}

/** Unescapes a value and trims the unescaped spaces around it. */
function plain(value: string): string {
  const started = value.replace(/^ +/, "");
  const { length } = trimEnd(started, " ");
  const backslashes = length - trimEnd(started.slice(0, length), "\\").length;
  return started
    .slice(0, length + (backslashes % 2))
    .replace(/((?:\\[0-9a-fA-F]{2})+)|\\(.)/g, (_, hex: string | undefined, sign: string) =>
      hex === undefined ? sign : textOfEscapes(hex),
    );
}

/** Decodes escaped bytes such as `\C3\BC` as UTF-8 (RFC 4514), or else as Latin-1. */
function textOfEscapes(escapes: string): string {
  const bytes = Uint8Array.fromHex(escapes.replaceAll("\\", ""));
  const text = textOfBytes(bytes);
  return text.isWellFormed() ? text : textOfCodePoints(bytes);
}

function escaped(value: string): string {
  return value.replace(/[,+"\\<>;]|^[ #]| $/g, (sign) => `\\${sign}`);
}

/**
 * Returns the value as a DER string in hex. Supports only lengths up to 255 bytes, which is enough
 * for names.
 */
function derOf(value: string): string {
  const bytes = utf8Bytes(value);
  const tag = printable.test(value) ? printableTag : utf8Tag;
  const length = bytes.length < 128 ? [bytes.length] : [0x81, bytes.length & 0xff];
  return Uint8Array.from([tag, ...length, ...bytes]).toHex();
}
