// Computes the shadow subscriptions that a subscription needs in exporting accounts for its stream
// imports, and the subjects under which the client sees their messages. The fabric does the
// delivery.

import { importsByDestination, type StreamImport } from "../../accounts/imports.ts";
import { parseMappingFunction } from "../../subjects/mapping-function.ts";
import { isSubset, isSubsetOfTokens } from "../../subjects/overlap.ts";
import { hasWildcard } from "../../subjects/subject.ts";
import { anyTail, anyToken, tokensOf } from "../../subjects/tokens.ts";
import { withPlaceholders } from "../../subjects/transform.ts";

export interface ShadowSpec {
  readonly exporter: string;
  /** The pattern in the exporting account. */
  readonly subject: string;
  /**
   * The subject that the client sees, with $1, $2... for the wildcards of `subject`. Null keeps the
   * published subject.
   */
  readonly show: string | null;
  /** Whether message traces may follow its messages. */
  readonly allowsTrace: boolean;
}

/**
 * Returns one shadow subscription for each import that can deliver to a subscription on `subject`.
 */
export function shadowsFor(
  subject: string,
  imports: readonly StreamImport[],
): readonly ShadowSpec[] {
  return importsByDestination.candidates(imports, subject).flatMap((one) => {
    const seen = sharedPart(subject, one.to);
    return seen === null ? [] : [shadowFor(one, seen)];
  });
}

/**
 * Returns the intersection of the subscription and the import, in the importer's subjects, or null
 * if there is none.
 */
function sharedPart(subject: string, imported: string): string | null {
  if (subject === imported || isSubset(subject, imported)) {
    return subject;
  }
  if (!hasWildcard(subject)) {
    return null;
  }
  if (isSubset(imported, subject)) {
    return imported;
  }
  const importedTokens = tokensOf(imported);
  const narrowed = narrow(tokensOf(subject), importedTokens);
  return isSubsetOfTokens(narrowed, importedTokens) ? narrowed.join(".") : null;
}

/**
 * Returns the subscription's tokens, with each wildcard replaced by the import's tokens at that
 * position.
 */
function narrow(tokens: readonly string[], imported: readonly string[]): readonly string[] {
  const narrowed = tokens.map((token, position) => {
    const other = imported[position];
    return token === anyToken && other !== undefined && other !== anyTail ? other : token;
  });
  const last = narrowed.length - 1;
  if (narrowed[last] === anyTail && imported.length >= narrowed.length) {
    return [...narrowed.slice(0, last), ...imported.slice(last)];
  }
  return narrowed;
}

function shadowFor(one: StreamImport, seen: string): ShadowSpec {
  const { exporter, from, to, transform, allowsTrace } = one;
  if (transform === null) {
    // Either the subjects are the same on both sides, or one literal maps to another.
    return from === to
      ? { exporter, subject: seen, show: null, allowsTrace }
      : { exporter, subject: from, show: to, allowsTrace };
  }
  const subject = seen === to ? from : (transform.reversed()?.rewrite(seen) ?? from);
  return {
    exporter,
    subject,
    show: displayTemplate(transform.destination, from, subject),
    allowsTrace,
  };
}

/** Returns the subject that the client sees for a message that matches the shadow subscription. */
export function displaySubject({ subject, show }: ShadowSpec, published: string): string {
  if (show === null) {
    return published;
  }
  const tokens = tokensOf(published);
  const caught = tokensOf(subject).flatMap((token, at) => {
    if (token === anyTail) {
      return [tokens.slice(at).join(".")];
    }
    return token === anyToken ? [tokens[at] ?? ""] : [];
  });
  return tokensOf(show)
    .map((token) => {
      const position = /^\$([1-9]\d*)$/.exec(token)?.[1];
      return position === undefined ? token : (caught[Number(position) - 1] ?? token);
    })
    .join(".");
}

/**
 * Rewrites the import's destination, whose $n refer to the wildcards of `from`, to refer to those
 * of the narrower `subject`.
 */
function displayTemplate(destination: string, from: string, subject: string): string {
  const fromTokens = tokensOf(from);
  const filled = tokensOf(withPlaceholders(subject));
  const tailPosition = tokensOf(subject).filter((token) => token === anyToken).length + 1;
  const positions = [...fromTokens.keys()].filter((at) => fromTokens[at] === anyToken);
  return tokensOf(destination)
    .flatMap((token) => {
      if (token === anyTail) {
        const rest = filled.slice(fromTokens.length - 1);
        return rest.map((part) => (part === anyTail ? `$${tailPosition}` : part));
      }
      const step = parseMappingFunction(token);
      const isWildcard = step.ok && step.value.kind === "wildcard";
      return isWildcard ? (filled[positions[step.value.wildcard - 1] ?? 0] ?? token) : token;
    })
    .join(".");
}
