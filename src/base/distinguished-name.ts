// Names that certificates give their owners: how they are written, and when two mean the same.

import { trimEnd } from "./trim.ts";

/** One attribute: ["CN", "ann"]. */
type Attribute = readonly [string, string];
/** Attributes that stand together, mostly one. */
type Part = readonly Attribute[];

/** In the order in which such names are written down, with what else the attributes are called. */
const standing: readonly (readonly string[])[] = [
  ["SERIALNUMBER"],
  ["CN"],
  ["POSTALCODE"],
  ["STREET"],
  ["ST", "S"],
  ["L"],
  ["OU"],
  ["O"],
  ["C"],
];

/** Attributes that are written by number, their values as DER. */
const numbers: Readonly<Record<string, string>> = {
  DC: "0.9.2342.19200300.100.1.25",
  UID: "0.9.2342.19200300.100.1.1",
  EMAILADDRESS: "1.2.840.113549.1.9.1",
};
const printable = /^[A-Za-z0-9 '()+,\-./:=?]*$/;
const printableTag = 0x13;
const utf8Tag = 0x0c;

const encoder: TextEncoder = new TextEncoder();

/** As monitoring shows it: "CN=ann,O=Midge". `subject` has the parts of the certificate. */
export function subjectText(subject: readonly string[]): string {
  const others = subject
    .flatMap(partOf)
    .filter(([type]) => standingOf(type) === undefined)
    .map(([type, value]) => `${numbers[type] ?? type}=#${derOf(value)}`);
  return [standardText(subject), ...others.reverse()].filter((text) => text !== "").join(",");
}

/** The same without attributes that few know. */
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

/** The domain of a certificate, as some write it behind the rest: "DC=example,DC=com"; "" without one. */
export function domainText(subject: readonly string[]): string {
  return subject
    .flatMap(partOf)
    .filter(([type]) => type === "DC")
    .map(([type, value]) => `${type}=${value}`)
    .join(",");
}

/** The parts of a written name; null when it is none. */
export function parseName(text: string): readonly Part[] | null {
  const parts = split(text, ",").map(partOf);
  return text !== "" && parts.every((part) => part.length > 0) ? parts : null;
}

export type NameMatch = "same" | "reordered" | "other";

export function compareNames(one: readonly Part[], subject: readonly string[]): NameMatch {
  const mine = one.map(keyOf);
  const theirs = subject.map((text) => keyOf(partOf(text)));
  if (mine.length !== theirs.length) {
    return "other";
  }
  if (mine.every((key, index) => key === theirs[index])) {
    return "same";
  }
  const sorted = theirs.toSorted();
  return mine.toSorted().every((key, index) => key === sorted[index]) ? "reordered" : "other";
}

function keyOf(part: Part): string {
  return JSON.stringify(part.map(([type, value]) => `${standingOf(type) ?? type}=${value}`).sort());
}

function standingOf(type: string): string | undefined {
  return standing.find((names) => names.includes(type))?.[0];
}

/** Empty when it is not "type=value", or several of them with plus signs. */
function partOf(text: string): Part {
  const attributes = split(text, "+").map((one): Attribute | null => {
    const cut = one.indexOf("=");
    return cut <= 0 ? null : [one.slice(0, cut).trim().toUpperCase(), plain(one.slice(cut + 1))];
  });
  return attributes.every((one) => one !== null) ? attributes : [];
}

/** Not at signs behind a backslash. */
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

/** Blanks around a value mean nothing unless they are escaped. */
function plain(value: string): string {
  const started = value.replace(/^ +/, "");
  const { length } = trimEnd(started, " ");
  const backslashes = length - trimEnd(started.slice(0, length), "\\").length;
  return started
    .slice(0, length + (backslashes % 2))
    .replace(/\\([0-9a-fA-F]{2}|.)/g, (_, sign: string) =>
      sign.length === 2 ? String.fromCharCode(Number.parseInt(sign, 16)) : sign,
    );
}

function escaped(value: string): string {
  return value.replace(/[,+"\\<>;]|^[ #]| $/g, (sign) => `\\${sign}`);
}

/** Short texts only: names are. */
function derOf(value: string): string {
  const bytes = encoder.encode(value);
  const tag = printable.test(value) ? printableTag : utf8Tag;
  const length = bytes.length < 128 ? [bytes.length] : [0x81, bytes.length & 0xff];
  return Uint8Array.from([tag, ...length, ...bytes]).toHex();
}
