// Decodes the permissions and subjects of an OIDC rule, which may contain placeholders for claims.

import { goQuote } from "../../formats/go-quote.ts";
import { claimPlaceholder } from "../options/oidc-options.ts";
import type { PermissionOptions } from "../options/user-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { decodeSubjects, decodeWithEmptyLists } from "./permissions.ts";

export function decodeTemplates(
  node: ConfigNode,
  diagnostics: Diagnostics,
): PermissionOptions | null {
  const permissions = decodeWithEmptyLists(node, diagnostics);
  const lists = permissions === null ? [] : [permissions.publish, permissions.subscribe];
  checkTemplates(
    lists.flatMap(({ allow, deny }) => [...(allow ?? []), ...deny]),
    node,
    diagnostics,
  );
  return permissions;
}

export function decodeTemplateList(node: ConfigNode, diagnostics: Diagnostics): readonly string[] {
  const subjects = decodeSubjects(node, false, diagnostics);
  checkTemplates(subjects, node, diagnostics);
  return subjects;
}

function checkTemplates(
  subjects: readonly string[],
  node: ConfigNode,
  diagnostics: Diagnostics,
): void {
  for (const subject of subjects) {
    const error = templateError(subject);
    if (error !== null) {
      diagnostics.error(node, `subject ${goQuote(subject)} ${error}`);
    }
  }
}

/**
 * Two placeholders in one token would be ambiguous: `{{a}}-{{b}}` is "x-y-z" for two different
 * pairs of claims.
 */
function templateError(subject: string): string | null {
  const marked = subject.replaceAll("\0", "").replace(claimPlaceholder, "\0");
  if (marked.includes("{{") || marked.includes("}}")) {
    return "has a malformed placeholder: write {{claim}} or {{key(claim)}}, without spaces";
  }
  return marked.split(/[.\s]/).some((token) => token.indexOf("\0") !== token.lastIndexOf("\0"))
    ? "has two placeholders in one token: separate them with a dot"
    : null;
}
