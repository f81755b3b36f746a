// Checks a message when this server redirects it in a way that the publisher's inspection could not
// foresee: it came over a leaf node link, or several imports have turned it into a consumer's
// creation. See docs/decisions/0077-checks-follow-imports.md.

import { consumerCreations } from "../../accounts/inspected-subjects.ts";
import { utf8Text } from "../../base/bytes.ts";
import { loggable } from "../../base/loggable.ts";
import type { ConnectionRegistry } from "../../broker/connection/connection-registry.ts";
import type { Redirect, RedirectGuard } from "../../broker/imports/redirect-guard.ts";
import { restrictionHeader } from "../../broker/session/restriction-marks.ts";
import { goQuote } from "../../formats/go-quote.ts";
import type { Log } from "../../ports/log.ts";
import { headerValue } from "../../protocol/headers.ts";
import { matches } from "../../subjects/overlap.ts";
import { ackPrefix } from "../../subjects/reserved.ts";
import { isOnlyForwarded } from "./entry-inspection.ts";
import { isSameRequest, requestError, storageError } from "./indirect-writes.ts";
import { type Rights, type RightsDeps, rightsIn, unknownRights } from "./rights.ts";

export interface RedirectedRequestsDeps extends RightsDeps {
  readonly connections: Pick<ConnectionRegistry, "at" | "clientAt">;
  readonly log: Log;
}

export class RedirectedRequests implements RedirectGuard {
  readonly #deps: RedirectedRequestsDeps;

  constructor(deps: RedirectedRequestsDeps) {
    this.#deps = deps;
  }

  applies(origin: Redirect["origin"], target: string, headers: Uint8Array): boolean {
    return (
      (target.startsWith("$JS.") && target.includes(".CREATE.")) ||
      (headers.length > 0 && this.#isLeafLink(origin) && mayBeMarked(headers))
    );
  }

  permits(redirect: Redirect): boolean {
    const error = this.#errorOf(redirect);
    if (error !== null) {
      const label = this.#deps.connections.at(redirect.origin)?.connection.label;
      const subject = goQuote(redirect.from.subject);
      this.#deps.log.error(
        `${label} - Publish Violation - Subject ${subject} - in account ${goQuote(redirect.to.account.name)}, ${loggable(error)}`,
      );
    }
    return error === null;
  }

  #errorOf(redirect: Redirect): string | null {
    const { from, to, body, reply } = redirect;
    const own = this.#rightsOfPublisher(redirect);
    const isSameAccount = from.account === to.account;
    // A consumer delivers a stored message with the mark of its publisher.
    if (own === null || reply.startsWith(ackPrefix)) {
      return null;
    }
    const rights = rightsIn(this.#deps, own, from.account, to.account);
    const isCheckedElsewhere = isSameAccount
      ? own.isConfined && isSameRequest(from.subject, to.subject)
      : isOnlyForwarded(to);
    return (
      (isSameAccount ? null : storageError(rights, redirect)) ??
      (isCheckedElsewhere ? null : requestError(rights, to.subject, body, own.isConfined))
    );
  }

  /**
   * Returns null if the publisher is not restricted, or if its inspection has covered this
   * redirect.
   */
  #rightsOfPublisher({ origin, from, to, reply, headers, body }: Redirect): Rights | null {
    if (!this.#isLeafLink(origin)) {
      const permissions =
        this.#deps.connections.clientAt(origin)?.session.permissionSet?.permissions;
      return permissions === undefined || permissions.isConfined ? null : permissions;
    }
    const restriction = headerValue(headers, restrictionHeader);
    if (restriction === "confined") {
      return unknownRights(true);
    }
    const wasInspected =
      consumerCreations.some((pattern) => matches(pattern, from.subject)) ||
      (reply !== "" && isRecognizable(utf8Text(body)));
    const isUnchanged = from.account === to.account && isSameRequest(from.subject, to.subject);
    return wasInspected && (restriction === null || isUnchanged) ? null : unknownRights(false);
  }

  #isLeafLink(origin: Redirect["origin"]): boolean {
    return this.#deps.connections.at(origin)?.session.kind === "leafnode";
  }
}

/**
 * Whether a restricted user's server inspects this consumer request under any subject: see
 * `maySetDeadLetters` in the fabric. That is true for the JSON that clients write, so a request
 * without a mark is an unrestricted user's.
 */
function isRecognizable(text: string): boolean {
  const fields = text.startsWith("{") ? text.slice(1).trimStart() : "";
  return (
    ['"stream_name"', '"config"', '"action"', '"pedantic"'].some((name) =>
      fields.startsWith(name),
    ) && text.includes("dead_letter")
  );
}

/** Unlike `headerValue`, this allocates nothing. */
function mayBeMarked(headers: Uint8Array): boolean {
  let matched = 0;
  for (let at = 0; at < headers.length && matched < restrictionHeader.length; at++) {
    matched = headers[at] === restrictionHeader.charCodeAt(matched) ? matched + 1 : 0;
  }
  return matched === restrictionHeader.length;
}
