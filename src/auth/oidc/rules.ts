// Applies the rules of an OpenID Connect issuer to the claims of a token: it finds the first rule
// that matches, and replaces the placeholders in that rule's permissions.

import { pushAll } from "../../base/lists.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import { utf8Bytes } from "../../base/text.ts";
import {
  type ClaimCondition,
  claimPlaceholder,
  type OidcRule,
} from "../../config/options/oidc-options.ts";
import {
  allPermissions,
  type PermissionOptions,
  type StreamGrant,
  type SubjectLists,
} from "../../config/options/user-options.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { isJsonObject, type JsonObject } from "../../formats/json-fields.ts";
import { anyTail } from "../../subjects/tokens.ts";
import { claimText, type TokenClaims } from "./token.ts";

/** The maximum number of subjects that one list of a rule may expand to. */
const maxExpandedSubjects = 1024;

/** OAuth defines these claims as words separated by spaces. */
const scopeClaims: readonly string[] = ["scope", "scp"];

/**
 * The characters that are percent-encoded in a subject: separators, wildcards, `$` (which begins
 * the server's own subjects), invisible characters, the replacement for invalid UTF-8, and `%`
 * itself, which makes the encoding reversible.
 */
const encodedCharacters = /[%.*>$\p{Cc}\p{Cf}\p{Z}\ufffd]/gu;

/**
 * The characters that `{{key(claim)}}` encodes, after `=`. Clients reject most others, and `%`, in
 * the key of a bucket.
 */
const encodedInKeys = /[^A-Za-z0-9_-]/gu;

/**
 * Returns the first condition of the rule that the claims do not meet, or null if the rule matches.
 */
export function unmetCondition(rule: OidcRule, claims: JsonObject): ClaimCondition | null {
  const isMet = ({ claim, values }: ClaimCondition): boolean => {
    const value = claimAt(claims, claim);
    const isScope = typeof value === "string" && scopeClaims.includes(claim);
    const claimed = isScope ? [value, ...value.split(" ")] : valuesIn(value);
    return values.some((wanted) => claimed.includes(wanted));
  };
  return rule.conditions.find((condition) => !isMet(condition)) ?? null;
}

/**
 * Returns undefined if there is no such claim. A dot may be part of a name, as in
 * `kubernetes.io.namespace`, so the longest name that exists is taken at each level.
 */
export function claimAt(claims: JsonObject, path: string): unknown {
  let object = claims;
  let rest = path;
  let end = rest.length;
  while (end > 0) {
    const name = rest.slice(0, end);
    const value = Object.hasOwn(object, name) ? object[name] : undefined;
    if (value !== undefined && end === rest.length) {
      return value;
    }
    if (isJsonObject(value)) {
      object = value;
      rest = rest.slice(end + 1);
      end = rest.length;
    } else {
      end = rest.lastIndexOf(".", end - 1);
    }
  }
  return undefined;
}

/** Some providers issue roles as the names in an object, each with its details. */
function valuesIn(value: unknown): readonly unknown[] {
  return isJsonObject(value)
    ? Object.keys(value).filter((name) => value[name] !== false && value[name] !== null)
    : listOf(value);
}

function listOf(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [value];
}

/** On failure, returns why the token must be rejected. */
export function expandPermissions(
  template: PermissionOptions,
  claims: JsonObject,
): Result<PermissionOptions, string> {
  const publish = expandLists(template.publish, claims);
  if (!publish.ok) {
    return publish;
  }
  const subscribe = expandLists(template.subscribe, claims);
  if (!subscribe.ok) {
    return subscribe;
  }
  // An empty list of allowed subscriptions would allow all of them.
  const isNothingLeft = subscribe.value.allow?.length === 0;
  return accepted({
    ...template,
    publish: publish.value,
    subscribe: isNothingLeft ? { allow: [], deny: [anyTail] } : subscribe.value,
  });
}

/**
 * Returns the permissions of a rule with grants. They allow only the grants, the user's inbox and
 * what the template lists.
 */
export function expandGrants(
  grants: readonly StreamGrant[],
  template: PermissionOptions | null,
  { claims, subject }: Pick<TokenClaims, "claims" | "subject">,
): Result<PermissionOptions, string> {
  const streams: StreamGrant[] = [];
  for (const grant of grants) {
    const read = expandList(grant.read, claims, false);
    if (!read.ok) {
      return read;
    }
    const write = expandList(grant.write, claims, false);
    if (!write.ok) {
      return write;
    }
    streams.push({ name: grant.name, read: read.value, write: write.value });
  }
  const { publish, subscribe, responses } = template ?? allPermissions;
  const user = encoded(subject, encodedInKeys, "=");
  const writable = grants.flatMap(({ write }) => write);
  return expandPermissions(
    {
      publish: { ...publish, allow: [...(publish.allow ?? []), ...writable] },
      subscribe: { ...subscribe, allow: [...(subscribe.allow ?? []), `_INBOX.${user}.>`] },
      responses,
      isConfined: true,
      grants: {
        // In an encoded name, two hexadecimal digits follow every `=`.
        consumerPrefix: `${user}=-`,
        streams: streams.filter(({ read, write }) => read.length + write.length > 0),
      },
    },
    claims,
  );
}

function expandLists(lists: SubjectLists, claims: JsonObject): Result<SubjectLists, string> {
  const allow = lists.allow === null ? accepted(null) : expandList(lists.allow, claims, false);
  if (!allow.ok) {
    return allow;
  }
  const deny = expandList(lists.deny, claims, true);
  return deny.ok ? accepted({ allow: allow.value, deny: deny.value }) : deny;
}

/**
 * A claim that is a list gives one subject for each element. An entry whose claim has no usable
 * value is left out if that can only narrow the permissions. That is not so for a denial, or for an
 * entry that restricts a subject to a queue group.
 */
export function expandList(
  templates: readonly string[],
  claims: JsonObject,
  isDenial: boolean,
): Result<readonly string[], string> {
  const subjects: string[] = [];
  for (const template of templates) {
    const isRestriction = isDenial || /\s/.test(template);
    let choices: readonly ReadonlyMap<string, string>[] = [new Map()];
    for (const name of new Set(
      Array.from(template.matchAll(claimPlaceholder), ([, plain, ofKey = ""]) => plain ?? ofKey),
    )) {
      const texts = listOf(claimAt(claims, name)).map(claimText);
      if (isRestriction && (texts.length === 0 || texts.includes(null))) {
        return refused(
          `the claim ${goQuote(name)} is missing or unusable, but the restriction ${goQuote(template)} needs it`,
        );
      }
      const values = [...new Set(texts)].filter((text) => text !== null);
      if (subjects.length + choices.length * values.length > maxExpandedSubjects) {
        return refused(`its claims expand to more than ${maxExpandedSubjects} subjects`);
      }
      choices = choices.flatMap((chosen) => values.map((one) => new Map(chosen).set(name, one)));
    }
    pushAll(
      subjects,
      choices.map((chosen) =>
        template.replace(claimPlaceholder, (_, plain?: string, ofKey = "") =>
          plain === undefined
            ? encoded(chosen.get(ofKey) ?? "", encodedInKeys, "=")
            : encoded(chosen.get(plain) ?? "", encodedCharacters, "%"),
        ),
      ),
    );
  }
  return accepted(subjects);
}

/** Encodes a claim as one literal token of a subject. Different texts give different tokens. */
function encoded(text: string, characters: RegExp, escapeMark: "%" | "="): string {
  return text.replace(characters, (character) =>
    utf8Bytes(character).toHex().toUpperCase().replace(/../g, `${escapeMark}$&`),
  );
}
