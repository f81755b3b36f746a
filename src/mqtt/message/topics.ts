// Maps MQTT topics and filters to NATS subjects and back. The mapping is that of nats-server, plus
// escapes for spaces and for levels that would be NATS wildcards.

import { isValidString } from "../packet/packet-reader.ts";

/**
 * The prefix of the subjects that the MQTT service itself uses. MQTT clients can neither publish
 * nor subscribe there.
 */
export const internalPrefix = "$MQTT.";
/** The most levels that a filter may have. */
export const maxFilterLevels = 256;

const sharePrefix = "$share/";
/** Control characters and Unicode noncharacters, which the standard lets a server reject. */
const unprintable = /[\p{Cc}\p{Noncharacter_Code_Point}]/u;
const wildcard = /[+#]/;
/** Finds anything that needs more than exchanging the separator. */
const unusualTopic = /[^!"$-)+-\-/-=?-~]|\+|^\/|\/\/|\/$/;
const unusualSubject = /[^!"$-*,-.0-~]/;
const escapes: Readonly<Record<string, string>> = {
  "//": ".",
  "/20": " ",
  "/2A": "*",
  "/3E": ">",
  "/": "",
};

/** When this many results are remembered, all are forgotten. */
const capacity = 4096;
const longestKey = 256;

/**
 * Remembers the results of a function of a topic or subject, because a device sends the same few
 * again and again.
 */
export class RecentResults<Result extends object | string | null> {
  readonly #compute: (key: string) => Result;
  readonly #results: Map<string, Result> = new Map();

  constructor(compute: (key: string) => Result) {
    this.#compute = compute;
  }

  of(key: string): Result {
    const known = this.#results.get(key);
    if (known !== undefined) {
      return known;
    }
    const result = this.#compute(key);
    if (this.#results.size === capacity) {
      this.clear();
    }
    if (key.length <= longestKey) {
      this.#results.set(key, result);
    }
    return result;
  }

  clear(): void {
    if (this.#results.size > 0) {
      this.#results.clear();
    }
  }
}

export function hasUnprintable(text: string): boolean {
  return unprintable.test(text);
}

function tokenOf(level: string): string {
  switch (level) {
    case "":
      return "/";
    case "*":
      return "/2A";
    case ">":
      return "/3E";
    default:
      return level.replaceAll(".", "//").replaceAll(" ", "/20");
  }
}

const subjects: RecentResults<string | null> = new RecentResults(convertTopic);
const topics: RecentResults<string | null> = new RecentResults(convertSubject);

/** Returns null if this is not a valid topic name. */
export function subjectOfTopic(topic: string): string | null {
  return subjects.of(topic);
}

function convertTopic(topic: string): string | null {
  if (!unusualTopic.test(topic)) {
    return topic === "" ? null : topic.replaceAll("/", ".");
  }
  return wildcard.test(topic) || hasUnprintable(topic)
    ? null
    : topic.split("/").map(tokenOf).join(".");
}

/** Returns null if the subject of a NATS publisher cannot be a topic name. */
export function topicOfSubject(subject: string): string | null {
  return topics.of(subject);
}

function unescaped(subject: string): string {
  return subject.replace(/\/(?:\/|20|2A|3E)?|\./g, (found) => escapes[found] ?? "/");
}

function convertSubject(subject: string): string | null {
  const topic = unusualSubject.test(subject) ? unescaped(subject) : subject.replaceAll(".", "/");
  return topic !== "" && isValidString(topic) && !wildcard.test(topic) && !hasUnprintable(topic)
    ? topic
    : null;
}

/** What a topic filter subscribes to. */
export interface Interest {
  readonly subject: string;
  /** The queue group of a shared subscription, otherwise "". */
  readonly queue: string;
}

/** Returns null if this is not a valid filter. */
export function interestOf(filter: string): Interest | null {
  const levels = filter.split("/", maxFilterLevels + 1);
  if (levels.length > maxFilterLevels || hasUnprintable(filter)) {
    return null;
  }
  const name = filter.startsWith(sharePrefix) ? (levels.splice(0, 2)[1] ?? "") : null;
  const isValid = (level: string, at: number): boolean =>
    level === "+" || (level === "#" ? at === levels.length - 1 : !wildcard.test(level));
  if (
    name === "" ||
    wildcard.test(name ?? "") ||
    levels.join("/") === "" ||
    !levels.every(isValid)
  ) {
    return null;
  }
  const subject = levels.map((level) => wildcardTokens.get(level) ?? tokenOf(level)).join(".");
  // NATS tells queue groups apart by name alone, MQTT by name and filter.
  return { subject, queue: name === null ? "" : `${tokenOf(name)}:${subject}` };
}

const wildcardTokens: ReadonlyMap<string, string> = new Map([
  ["+", "*"],
  ["#", ">"],
]);

/**
 * Reverses `interestOf`. Both patterns of a shared subscription return its filter, which is part of
 * the queue group's name.
 */
export function filterOf({ subject, queue }: Interest): string {
  const end = Math.max(queue.lastIndexOf(`:${subject}`), 0);
  const levels = (queue === "" ? subject : queue.slice(end + 1))
    .split(".")
    .map(
      (token) =>
        wildcardTokens.keys().find((one) => wildcardTokens.get(one) === token) ?? unescaped(token),
    );
  const share = queue === "" ? "" : `${sharePrefix}${unescaped(queue.slice(0, end))}/`;
  return share + levels.join("/");
}

/**
 * Returns the NATS patterns of a filter's subject. There are two for `a/#`, which also matches `a`.
 */
export function patternsOf(subject: string): readonly string[] {
  return subject.endsWith(".>") ? [subject, subject.slice(0, -2)] : [subject];
}

/**
 * Whether a subject that matches the pattern is withheld, because a leading wildcard does not match
 * a topic that begins with $.
 */
export function isHiddenFrom(pattern: string, subject: string): boolean {
  return subject[0] === "$" && pattern[0] !== "$";
}
