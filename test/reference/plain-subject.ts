// Implements the subject rules that the hot path needs, on strings with one character per byte.

/**
 * Whether the pattern is valid for a subscription: no empty token, and `>` only as the last token.
 */
export function isSubscribable(subject: string): boolean {
  const tokens = subject.split(".");
  return tokens.every(
    (token, index) => token !== "" && (token !== ">" || index === tokens.length - 1),
  );
}

/** Whether a published subject is valid in pedantic mode: no empty token and no wildcard. */
export function isValidLiteral(subject: string): boolean {
  return subject.split(".").every((token) => token !== "" && token !== "*" && token !== ">");
}

/** The tokens of the published subject are literals, even if they are `*` or `>`. */
export function matches(pattern: string, subject: string): boolean {
  const wanted = pattern.split(".");
  const given = subject.split(".");
  if (given.includes("") || wanted.includes("")) {
    return false;
  }
  for (let index = 0; index < wanted.length; index += 1) {
    if (wanted[index] === ">") {
      return given.length > index;
    }
    if (index >= given.length || (wanted[index] !== "*" && wanted[index] !== given[index])) {
      return false;
    }
  }
  return wanted.length === given.length;
}

/** Whether some subject matches both patterns. */
export function overlap(one: string, other: string): boolean {
  const [tokens, others] = [one.split("."), other.split(".")];
  for (let index = 0; index < Math.max(tokens.length, others.length); index += 1) {
    const [token, against] = [tokens[index], others[index]];
    if (token === undefined || against === undefined) {
      return false;
    }
    if (token === ">" || against === ">") {
      return true;
    }
    if (token !== "*" && against !== "*" && token !== against) {
      return false;
    }
  }
  return true;
}

/** Returns the text that each wildcard matched, in order. `>` captures all remaining tokens. */
export function captures(pattern: string, subject: string): string[] {
  const given = subject.split(".");
  const captured: string[] = [];
  pattern.split(".").forEach((token, index) => {
    if (token === "*") {
      captured.push(given[index] ?? "");
    } else if (token === ">") {
      captured.push(given.slice(index).join("."));
    }
  });
  return captured;
}

/**
 * Replaces the tokens $1, $2 and so on in a template. A number without a corresponding wildcard is
 * left unchanged.
 */
export function fillTemplate(template: string, captured: readonly string[]): string {
  return template
    .split(".")
    .map(
      (token) =>
        (/^\$[1-9][0-9]*$/.test(token) ? captured[Number(token.slice(1)) - 1] : token) ?? token,
    )
    .join(".");
}
