// Compiles the publish and subscribe permissions of one identity. Subscriptions are checked here; for publishes it produces the
// lists that the fast path enforces.

import {
  allPermissions,
  type PermissionOptions,
  type SubjectLists,
} from "../config/options/user-options.ts";
import { matches } from "../subjects/overlap.ts";
import { isValidSubject } from "../subjects/subject.ts";
import { parseQueuePattern, SubscribeRules } from "../subjects/subscribe-rules.ts";

/** The permissions that the fast path enforces, in the form that the fabric expects. */
export interface PermissionLists {
  /** Null allows everything that is not denied. */
  readonly publishAllow: readonly string[] | null;
  readonly publishDeny: readonly string[];
  readonly subscribeDeny: readonly string[];
  readonly responses: { readonly max: number; readonly millis: number } | null;
}

export class Permissions {
  readonly options: PermissionOptions;
  readonly #subscribe: SubscribeRules;

  constructor(options: PermissionOptions) {
    this.options = options;
    this.#subscribe = new SubscribeRules(options.subscribe.allow, options.subscribe.deny);
  }

  /** `queue` is "" for a plain subscription. */
  maySubscribe(subject: string, queue: string): boolean {
    return this.#subscribe.maySubscribe(subject, queue);
  }

  /** Whether deliveries of an allowed subscription must still be filtered, message by message. */
  needsDenyFilter(subject: string, queue = ""): boolean {
    return this.#subscribe.needsDenyFilter(subject, queue);
  }

  /** The additional deny patterns for a queue subscription: those from entries that name its queue group. */
  deniedToQueue(queue: string): readonly string[] {
    if (queue === "") {
      return [];
    }
    const all = new Set(this.#subscribe.deniedFor(""));
    return this.#subscribe.deniedFor(queue).filter((pattern) => !all.has(pattern));
  }

  /** Whether the allow and deny lists permit publishing to this literal subject. Response permissions are not considered. */
  mayPublish(subject: string): boolean {
    const { publishAllow: allow, publishDeny } = this.spec();
    const isAllowed = allow === null || allow.some((pattern) => matches(pattern, subject));
    return isAllowed && !publishDeny.some((pattern) => matches(pattern, subject));
  }

  /** Whether a message on this literal subject must be withheld from an otherwise permitted subscription. */
  deniesDelivery(subject: string, queue: string): boolean {
    return this.#subscribe.deniedFor(queue).some((pattern) => matches(pattern, subject));
  }

  spec(): PermissionLists {
    const { publish, responses } = this.options;
    return {
      publishAllow: publishAllow(this.options),
      publishDeny: publish.deny.flatMap(subjectOf),
      subscribeDeny: this.#subscribe.deniedFor(""),
      responses,
    };
  }
}

/** Adds entries to the deny lists. Null options allow everything. Returns the same object if it has all of the entries already. */
export function withDenied(
  options: PermissionOptions | null,
  denied: { readonly publish: readonly string[]; readonly subscribe: readonly string[] },
): PermissionOptions {
  const old = options ?? allPermissions;
  const publish = denying(old.publish, denied.publish);
  const subscribe = denying(old.subscribe, denied.subscribe);
  return publish === old.publish && subscribe === old.subscribe
    ? old
    : { ...old, publish, subscribe };
}

function denying(lists: SubjectLists, subjects: readonly string[]): SubjectLists {
  const more = subjects.filter((subject) => !lists.deny.includes(subject));
  return more.length === 0 ? lists : { ...lists, deny: [...lists.deny, ...more] };
}

/** A user with response permissions and no publish allow list may publish only responses. */
function publishAllow(options: PermissionOptions): readonly string[] | null {
  const allow = options.publish.allow;
  if (allow === null) {
    return options.responses === null ? null : [];
  }
  return allow.filter(isValidSubject);
}

/** Queue groups do not apply to publishing, so a deny entry that names one denies its subject. */
function subjectOf(entry: string): readonly string[] {
  const parsed = parseQueuePattern(entry);
  return parsed.ok ? [parsed.value.subject] : [];
}
