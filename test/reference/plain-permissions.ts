// Implements publish permissions, deny filters on delivery, and the temporary permission to respond
// (`allow_responses`). Users and subscribe permissions are handled outside the fabric.

import type { PermissionsSpec } from "../../src/wasm/fabric.ts";
import { converted, inward } from "./plain-bytes.ts";
import { matches, overlap } from "./plain-subject.ts";

export class PlainPermissions {
  readonly spec: PermissionsSpec;

  constructor(spec: PermissionsSpec) {
    this.spec = converted(spec, inward);
  }

  /** Checks only the allow and deny lists, ignoring `allow_responses`. */
  listsAllowPublish(subject: string): boolean {
    const { publishAllow, publishDeny } = this.spec;
    const isAllowed =
      publishAllow === null || publishAllow.some((pattern) => matches(pattern, subject));
    return isAllowed && !publishDeny.some((pattern) => matches(pattern, subject));
  }

  deniesDelivery(subject: string): boolean {
    const { subscribeAllow: allow = null, subscribeDeny } = this.spec;
    const isAllowed = allow === null || allow.some((pattern) => matches(pattern, subject));
    return !isAllowed || subscribeDeny.some((pattern) => matches(pattern, subject));
  }

  isBeyondGrant(message: { readonly reply: string; readonly displaySubject?: string }): boolean {
    const { readable = null } = this.spec;
    const { reply, displaySubject = "" } = message;
    return (
      readable !== null &&
      displaySubject !== "" &&
      reply.includes("=-") &&
      !readable.some((pattern) => matches(pattern, displaySubject))
    );
  }

  /** Whether the allow list overlaps the pattern, and the deny list does not cover all of it. */
  allowsPartOf(pattern: string): boolean {
    const { publishAllow, publishDeny } = this.spec;
    return (
      (publishAllow ?? []).some((allowed) => overlap(allowed, pattern)) &&
      !publishDeny.some((denied) => matches(denied, pattern))
    );
  }
}

/**
 * The reply subjects that a slot has received, and may publish to although its permission lists do
 * not allow it.
 */
export class PlainReplies {
  readonly #replies = new Map<string, { readonly since: number; uses: number }>();

  /** Receiving the same reply subject again resets its count and time. */
  remember(reply: string, now: number): void {
    this.#replies.set(reply, { since: now, uses: 0 });
  }

  /**
   * Counts an attempt to publish. The reply subject is forgotten once an attempt exceeds the count
   * or time limit.
   */
  use(
    subject: string,
    now: number,
    limits: { readonly max: number; readonly millis: number },
  ): boolean {
    const reply = this.#replies.get(subject);
    if (reply === undefined) {
      return false;
    }
    reply.uses += 1;
    const isSpent = limits.max > 0 && reply.uses > limits.max;
    const isOld = limits.millis > 0 && now - reply.since > limits.millis;
    if (isSpent || isOld) {
      this.#replies.delete(subject);
      return false;
    }
    return true;
  }

  /** Whether `use` would succeed, without counting an attempt. */
  isAwaited(
    subject: string,
    now: number,
    limits: { readonly max: number; readonly millis: number },
  ): boolean {
    const reply = this.#replies.get(subject);
    return (
      reply !== undefined &&
      (limits.max <= 0 || reply.uses < limits.max) &&
      (limits.millis <= 0 || now - reply.since <= limits.millis)
    );
  }

  forgetAll(): void {
    this.#replies.clear();
  }
}
