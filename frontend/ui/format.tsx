// Formats numbers, times and user-supplied text for display.

import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";

const whole: Intl.NumberFormat = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const short: Intl.NumberFormat = new Intl.NumberFormat("en", {
  notation: "compact",
  maximumFractionDigits: 1,
});
const fraction: Intl.NumberFormat = new Intl.NumberFormat("en", { maximumSignificantDigits: 2 });
const units: readonly string[] = ["B", "kB", "MB", "GB", "TB", "PB"];

export function count(value: number): string {
  return whole.format(value);
}

export function roundedCount(value: number): string {
  return Math.abs(value) < 100_000 ? count(value) : short.format(value);
}

/** Rounds a large count where space is short. A click shows its exact value. */
export function Count({ value }: { readonly value: number }): ComponentChildren {
  const [isExact, setExact] = useState(false);
  const [exact, rounded] = [count(value), roundedCount(value)];
  return exact === rounded ? (
    exact
  ) : (
    <button type="button" class="count" title={exact} onClick={() => setExact(!isExact)}>
      {isExact ? exact : rounded}
    </button>
  );
}

export function countOrBound(value: number, isBound = false): string {
  return isBound ? `at most ${count(value)}` : count(value);
}

export function plural(value: number, one: string, many = `${one}s`): string {
  return `${count(value)} ${value === 1 ? one : many}`;
}

/**
 * Formats subjects in the form that `parseSubjects` reads. A subject may contain a comma, and is
 * quoted if it does.
 */
export function subjectList(subjects: readonly string[]): string {
  return subjects.map((one) => (/,|^"/.test(one) ? JSON.stringify(one) : one)).join(", ");
}

/**
 * Splits a list at spaces and commas, except inside JSON quotes. Returns null if the quotes are
 * invalid.
 */
export function parseSubjects(text: string): readonly string[] | null {
  try {
    return Array.from(text.matchAll(/"(?:[^"\\]|\\.)*"|[^\s,]+/g), ([word]) =>
      word.startsWith('"') ? String(JSON.parse(word)) : word,
    );
  } catch {
    return null;
  }
}

/** A rate below 1 keeps two digits, so that neither it nor the ticks of its axis read as zero. */
export function rate(value: number): string {
  if (value > 0 && value < 1) {
    return fraction.format(value);
  }
  return value > 0 && value < 10 ? value.toFixed(1) : roundedCount(value);
}

export function bytes(value: number): string {
  const power = value < 1 ? 0 : Math.min(units.length - 1, Math.floor(Math.log10(value) / 3));
  const scaled = value / 1000 ** power;
  return `${power === 0 || scaled >= 100 ? Math.round(scaled) : scaled.toFixed(1)} ${units[power]}`;
}

export function share(part: number, all: number): string {
  return `${Math.round((part / all) * 100)} %`;
}

const steps: readonly (readonly [string, number])[] = [
  ["d", 86_400],
  ["h", 3600],
  ["min", 60],
];

export function age(seconds: number): string {
  const [unit, size] = steps.find(([, one]) => seconds >= one * 2) ?? ["s", 1];
  return `${Math.round(seconds / size)} ${unit}`;
}

export function ago(time: string | number | null | undefined): string {
  const millis = typeof time === "string" ? Date.parse(time) : time;
  if (millis === null || millis === undefined || !(millis > 0)) {
    return "never";
  }
  return `${age(Math.max(0, (Date.now() - millis) / 1000))} ago`;
}

export function latency(millis: number): string {
  return millis < 1 ? `${count(millis * 1000)} µs` : `${rate(millis)} ms`;
}

/** Truncates a duration in Go's format to one decimal place. */
export function duration(text: string | undefined): string {
  return (text ?? "").replace(/(\.\d)\d+/, "$1");
}

const control = /(?![\t\n])\p{Cc}/gu;

/** Replaces control characters with visible symbols. Line feeds and tabs are kept. */
export function visible(text: string): string {
  return text.replace(control, (character) => {
    const code = character.charCodeAt(0);
    const hasPicture = code < 0x20;
    return hasPicture
      ? String.fromCharCode(0x2400 + code)
      : `\\x${code.toString(16).padStart(2, "0")}`;
  });
}

const serverId = /^N[A-Z2-7]{55}$/;

/** A server without a name uses its id as the name, which is shortened here. */
export function serverName(name: string): string {
  return serverId.test(name) ? `${name.slice(0, 8)}…` : name;
}

/**
 * Shows user-supplied text, isolated so that it cannot change the order or direction of the
 * surrounding text.
 */
export function Name({ text }: { readonly text: string }): JSX.Element {
  const shown = visible(text);
  // The title has the full text, because the element is truncated where space is short.
  return <bdi title={shown}>{shown}</bdi>;
}

interface PanelProps {
  readonly title: string;
  readonly note?: string;
  readonly children: ComponentChildren;
}

export function Panel({ title, note = "", children }: PanelProps): JSX.Element {
  return (
    <section class="panel">
      <h2>
        {title}
        {note === "" ? null : <small>{note}</small>}
      </h2>
      {children}
    </section>
  );
}

export function ErrorText({ text }: { readonly text: string }): JSX.Element | null {
  return text === "" ? null : (
    <p class="error" role="alert">
      {visible(text)}
    </p>
  );
}

/** The limit of a time input. A later time has no form in RFC 3339. */
export const maxTime = "9999-12-30T23:59:59";

export function dateTime(time: string | number): string {
  return new Date(time).toLocaleString("en-GB");
}

export function Details({
  rows,
}: {
  readonly rows: Readonly<Record<string, ComponentChildren>>;
}): JSX.Element {
  return (
    <dl class="details">
      {Object.entries(rows).map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

export function ConfigJson({ config }: { readonly config: object }): JSX.Element {
  return (
    <details>
      <summary>Configuration</summary>
      <pre>{visible(JSON.stringify(config, null, 2))}</pre>
    </details>
  );
}

export function LoginHint({
  account,
  purpose = "to see messages and to make changes",
}: {
  readonly account?: string;
  readonly purpose?: string;
}): JSX.Element {
  return (
    <p>
      <a href="#/login">Log in</a>
      {account === undefined ? null : <Name text={` as a user of the account ${account}`} />}{" "}
      {purpose}.
    </p>
  );
}
