// Decides which of two JWTs of an account takes precedence. The result depends only on the two
// JWTs, so all servers keep the same one in whichever order they receive them.

import { readAccountClaims } from "../auth/jwt/account-claims.ts";
import { issueTimeOf, previewJwt } from "../auth/jwt/jwt.ts";
import type { Crypto } from "../ports/crypto.ts";

/** The time of each revocation, by public key or `*`. */
type Revocations = ReadonlyMap<string, number>;

/**
 * Positive if `one` was issued later than `other`, or in the same second and revokes more. Zero if
 * neither takes precedence.
 */
export function compareJwts(one: string, other: string, crypto: Crypto): number {
  const later = issueTimeOf(one, crypto) - issueTimeOf(other, crypto);
  if (later !== 0) {
    return later;
  }
  const [ofOne, ofOther] = [revocationExtentOf(one, crypto), revocationExtentOf(other, crypto)];
  return ofOne.map((value, at) => value - (ofOther[at] ?? 0)).find((more) => more !== 0) ?? 0;
}

/** Measures the revocations of users, and then those of activations. */
function revocationExtentOf(text: string, crypto: Crypto): readonly number[] {
  const jwt = previewJwt("account", text, crypto);
  const claims = jwt.ok ? readAccountClaims(jwt.value, crypto) : jwt;
  const users = claims.ok ? [claims.value.revocations] : [];
  const activations = (claims.ok ? claims.value.exports : []).map(
    ({ revocations }) => new Map(Object.entries(revocations)),
  );
  return [...extentOf(users), ...extentOf(activations)];
}

/**
 * Returns three measures, the most significant first: the times of the `*` entries, the number of
 * entries that those do not cover, and the times of these. Adding a revocation, or moving one to a
 * later time, always gives a greater result.
 */
function extentOf(lists: readonly Revocations[]): readonly number[] {
  let [wildcardSeconds, count, seconds] = [0, 0, 0];
  for (const list of lists) {
    const wildcard = list.get("*") ?? 0;
    wildcardSeconds += wildcard;
    for (const time of list.values().filter((one) => one > wildcard)) {
      count += 1;
      seconds += time;
    }
  }
  return [wildcardSeconds, count, seconds];
}
