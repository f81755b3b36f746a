// Writes and reads `Midge-Restricted`, the header that marks a restricted user's message for the
// servers beyond a leaf node link. They check the message again if they redirect it. See
// docs/decisions/0077-checks-follow-imports.md.

import { Permissions } from "../../accounts/permissions.ts";
import { textOfBytes, utf8Bytes } from "../../base/text.ts";
import { allPermissions } from "../../config/options/user-options.ts";
import { headerBlock, headerEntries } from "../../protocol/headers.ts";

export const restrictionHeader = "Midge-Restricted";

/** The mark for the rules of API requests and stream headers. It counts only as the first mark. */
export type Restriction = "confined" | "permissions";

export type HeaderLine = readonly [name: string, value: string];

/** Begins the mark for the rules of buckets. The patterns that the user may publish to follow. */
const publishWord = "publish";
/**
 * Each restricted link on a message's path adds a mark. Servers insert theirs before any that a
 * client has sent.
 */
const maxPublishMarks = 16;
/** Ignoring further patterns only restricts the message more. */
const maxMarkPatterns = 16;

export function publishMark(patterns: readonly string[]): string {
  return [publishWord, ...new Set(patterns)].slice(0, 1 + maxMarkPatterns).join(" ");
}

/** Returns the permissions that each `publishMark` in the block states. */
export function markedPermissions(headers: Uint8Array): readonly Permissions[] {
  return headerEntries(headers)
    .filter(([name, value]) => name === restrictionHeader && value.startsWith(publishWord))
    .slice(0, maxPublishMarks)
    .map(([, value]) => value.split(" ", 1 + maxMarkPatterns).slice(1))
    .map((allow) => new Permissions({ ...allPermissions, publish: { allow, deny: [] } }));
}

export function withMarks(headers: Uint8Array, marks: readonly string[] = []): Uint8Array {
  return withFirstHeaders(
    headers,
    marks.map((mark) => [restrictionHeader, mark]),
  );
}

/** The lines precede the client's headers, so that no malformed line can hide them. */
export function withFirstHeaders(headers: Uint8Array, lines: readonly HeaderLine[]): Uint8Array {
  if (lines.length === 0) {
    return headers;
  }
  const block = textOfBytes(headers);
  const firstLineEnd = block.indexOf("\r\n");
  const added = lines.map((line) => `\r\n${line.join(": ")}`).join("");
  return firstLineEnd < 0
    ? headerBlock(lines)
    : utf8Bytes(`${block.slice(0, firstLineEnd)}${added}${block.slice(firstLineEnd)}`);
}
