// Validates the syntax of subjects and subject patterns. Permissions and reserved prefixes are
// checked elsewhere.

import type { TextBytes } from "../base/text-bytes.ts";
import { anyTail, anyToken, tokenEnd } from "./tokens.ts";

const anyTokenByte = anyToken.charCodeAt(0);
const anyTailByte = anyTail.charCodeAt(0);
const space = /[\t\n\f\r ]/;

/**
 * Validates a subject or pattern in the configuration or an API: no empty token, no whitespace, `>`
 * only at the end.
 */
export function isValidSubject(subject: string): boolean {
  return isValidSubscription(subject) && !space.test(subject);
}

/**
 * Validates the subject of a SUB. Like `isValidSubject`, but a token may contain any byte that the
 * protocol parser accepts.
 */
export function isValidSubscription(subject: string): boolean {
  for (let start = 0; ;) {
    const end = tokenEnd(subject, start);
    if (end === start) {
      return false;
    }
    if (end === subject.length) {
      return true;
    }
    if (end === start + 1 && subject[start] === anyTail) {
      return false;
    }
    start = end + 1;
  }
}

/** Validates a publish subject as for a pedantic client: no empty token and no wildcard. */
export function isValidLiteral(subject: string): boolean {
  return isValidSubscription(subject) && !hasWildcard(subject);
}

/** Whether some token is `*` or `>` alone. */
export function hasWildcard(subject: string): boolean {
  for (let start = 0; start <= subject.length;) {
    const end = tokenEnd(subject, start);
    if (end === start + 1 && isWildcardToken(subject[start])) {
      return true;
    }
    start = end + 1;
  }
  return false;
}

/** Like `hasWildcard`, without creating a string for a subject that contains neither character. */
export function hasWildcardBytes(subject: TextBytes): boolean {
  const { bytes, start, length } = subject;
  for (let at = start; at < start + length; at++) {
    if (bytes[at] === anyTokenByte || bytes[at] === anyTailByte) {
      return hasWildcard(subject.text);
    }
  }
  return false;
}

function isWildcardToken(token: string | undefined): boolean {
  return token === anyToken || token === anyTail;
}
