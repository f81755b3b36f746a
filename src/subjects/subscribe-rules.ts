// Evaluates subscribe permissions: lists of allowed and denied patterns, each optionally limited to
// a queue group ("foo q1").

import { accepted, type Result, refused } from "../base/result.ts";
import { isSubset } from "./overlap.ts";
import { PatternTrie } from "./pattern-trie.ts";
import { hasWildcard, isValidSubject, isValidSubscription } from "./subject.ts";

/**
 * A permission entry such as "foo.* v1.>": a subject pattern and a queue name pattern. A null queue
 * means the entry names none.
 */
export interface QueuePattern {
  readonly subject: string;
  readonly queue: string | null;
}

export function parseQueuePattern(text: string): Result<QueuePattern, string> {
  const [subject = "", queue = null, ...more] = text.match(/\P{White_Space}+/gu) ?? [];
  if (!isValidSubject(subject) || (queue !== null && !isValidSubject(queue)) || more.length > 0) {
    return refused(`invalid subject-queue ${JSON.stringify(text)}`);
  }
  return accepted({ subject, queue });
}

/** Returns the subjects of the valid entries, for a list to which queue groups do not apply. */
export function subjectsOfEntries(entries: readonly string[]): readonly string[] {
  return entries.flatMap((entry) => {
    if (isValidSubject(entry)) {
      return [entry];
    }
    const parsed = parseQueuePattern(entry);
    return parsed.ok ? [parsed.value.subject] : [];
  });
}

export class SubscribeRules {
  /**
   * Null allows everything that is not denied. The values are queue patterns, or null for entries
   * without one.
   */
  readonly #allow: PatternTrie<string | null> | null;
  readonly #deny: PatternTrie<string | null>;
  readonly #denied: readonly QueuePattern[];

  /**
   * Invalid entries are ignored, because the configuration rejects them earlier. An empty allow
   * list allows everything.
   */
  constructor(allow: readonly string[] | null, deny: readonly string[]) {
    const allowed = parsedOf(allow ?? []);
    this.#denied = parsedOf(deny);
    this.#allow = (allow ?? []).length === 0 ? null : setOf(allowed);
    this.#deny = setOf(this.#denied);
  }

  /**
   * `queue` is "" for a plain subscription. If the allow list names queues for a subject, no other
   * queue may be joined. A deny entry rejects only a subscription that it covers entirely.
   */
  maySubscribe(subject: string, queue: string): boolean {
    return isValidSubscription(subject)
      ? this.#isAllowed(subject, queue) && !deniesQueue(this.#deny.covering(subject), queue)
      : this.mayReceive(subject, queue);
  }

  /**
   * Like `maySubscribe` for a message's subject, so denying `foo.*` also denies the literal
   * `foo.>`.
   */
  mayReceive(subject: string, queue: string): boolean {
    return this.#isAllowed(subject, queue) && !deniesQueue(this.#deny.match(subject), queue);
  }

  /**
   * Returns whether a permitted subscription could match denied subjects, so that its deliveries
   * must be filtered.
   */
  needsDenyFilter(subject: string, queue: string): boolean {
    return (
      (queue !== "" || hasWildcard(subject)) && deniesQueue(this.#deny.colliding(subject), queue)
    );
  }

  /** Returns the denied patterns that apply to deliveries to a subscription with this queue. */
  deniedFor(queue: string): readonly string[] {
    return this.#denied
      .filter((entry) => entry.queue === null || (queue !== "" && isQueueNamed(queue, entry.queue)))
      .map((entry) => entry.subject);
  }

  /** An allow entry must cover the whole subscription: `foo.*` does not allow `foo.>`. */
  #isAllowed(subject: string, queue: string): boolean {
    if (this.#allow === null) {
      return true;
    }
    const named = this.#allow.covering(subject);
    const queues = named.filter((entry) => entry !== null);
    return queue !== "" && queues.length > 0
      ? queues.some((entry) => isQueueNamed(queue, entry))
      : queues.length < named.length;
  }
}

/** Whether any of these deny entries, given by their queue patterns, applies to `queue`. */
function deniesQueue(entries: readonly (string | null)[], queue: string): boolean {
  return entries.some((named) => named === null || (queue !== "" && isQueueNamed(queue, named)));
}

function isQueueNamed(queue: string, pattern: string): boolean {
  return queue === pattern || (hasWildcard(pattern) && isSubset(queue, pattern));
}

function parsedOf(entries: readonly string[]): readonly QueuePattern[] {
  return entries.flatMap((entry) => {
    const parsed = parseQueuePattern(entry);
    const patterns = parsed.ok ? [parsed.value] : [];
    // nats-server splits an entry at any Unicode space, but a subject may contain one too.
    const isAmbiguous = isValidSubject(entry) && patterns[0]?.subject !== entry;
    return isAmbiguous ? [...patterns, { subject: entry, queue: null }] : patterns;
  });
}

function setOf(entries: readonly QueuePattern[]): PatternTrie<string | null> {
  const set = new PatternTrie<string | null>();
  for (const entry of entries) {
    set.add(entry.subject, entry.queue);
  }
  return set;
}
