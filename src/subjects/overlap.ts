// Tests how two subject patterns relate: whether one is a subset of the other, or whether they
// overlap.

import { hasWildcard } from "./subject.ts";
import { anyTail, anyToken, tokenEnd, tokensOf } from "./tokens.ts";

/**
 * Whether every subject that `pattern` matches is matched by `of` too. A literal is a pattern of
 * one subject.
 */
export function isSubset(pattern: string, of: string): boolean {
  return isSubsetOfTokens(tokensOf(pattern), tokensOf(of));
}

export function isSubsetOfTokens(inner: readonly string[], outer: readonly string[]): boolean {
  for (const [position, wanted] of outer.entries()) {
    const token = inner[position];
    if (token === undefined || token === "" || wanted === "") {
      return false;
    }
    if (wanted === anyTail) {
      return true;
    }
    if (token === anyTail) {
      return false;
    }
    if (wanted !== anyToken && wanted !== token) {
      return false;
    }
  }
  return inner.length === outer.length;
}

/**
 * Returns whether some subject matches both patterns. Avoids allocating tokens, because it is
 * called for many pairs and most differ early.
 */
export function collide(first: string, second: string): boolean {
  if (first === second) {
    return true;
  }
  for (let left = 0, right = 0; ;) {
    const leftEnd = tokenEnd(first, left);
    const rightEnd = tokenEnd(second, right);
    if (leftEnd === left || rightEnd === right) {
      return false;
    }
    if (isToken(first, left, leftEnd, anyTail) || isToken(second, right, rightEnd, anyTail)) {
      return true;
    }
    const isEither =
      isToken(first, left, leftEnd, anyToken) || isToken(second, right, rightEnd, anyToken);
    if (!isEither && !isSameToken(first, left, leftEnd, second, right, rightEnd)) {
      return false;
    }
    if (leftEnd === first.length || rightEnd === second.length) {
      return leftEnd === first.length && rightEnd === second.length;
    }
    left = leftEnd + 1;
    right = rightEnd + 1;
  }
}

/**
 * Returns the pattern of the subjects that match both of two valid patterns, or null if there are
 * none.
 */
export function intersection(first: string, second: string): string | null {
  if (!collide(first, second)) {
    return null;
  }
  const [left, right] = [tokensOf(first), tokensOf(second)];
  const common: string[] = [];
  for (const [at, token] of left.entries()) {
    if (token === anyTail || right[at] === anyTail) {
      return common.concat((token === anyTail ? right : left).slice(at)).join(".");
    }
    common.push(token === anyToken ? (right[at] ?? token) : token);
  }
  return common.join(".");
}

function isToken(subject: string, start: number, end: number, wildcard: string): boolean {
  return end === start + 1 && subject[start] === wildcard;
}

function isSameToken(
  first: string,
  left: number,
  leftEnd: number,
  second: string,
  right: number,
  rightEnd: number,
): boolean {
  const length = leftEnd - left;
  let same = rightEnd - right === length ? 0 : length + 1;
  while (same < length && first.charCodeAt(left + same) === second.charCodeAt(right + same)) {
    same++;
  }
  return same === length;
}

/**
 * Returns whether the pattern matches a published subject. `*` and `>` in the subject are treated
 * as literal tokens.
 */
export function matches(pattern: string, subject: string): boolean {
  const outer = tokensOf(pattern);
  const tokens = tokensOf(subject);
  if (tokens.includes("")) {
    return false;
  }
  if (!hasWildcard(pattern)) {
    return pattern === subject;
  }
  const isOpen = outer.at(-1) === anyTail;
  const fixed = isOpen ? outer.length - 1 : outer.length;
  if (isOpen ? tokens.length <= fixed : tokens.length !== fixed) {
    return false;
  }
  for (let position = 0; position < fixed; position++) {
    const wanted = outer[position];
    if (wanted !== anyToken && wanted !== tokens[position]) {
      return false;
    }
  }
  return true;
}
