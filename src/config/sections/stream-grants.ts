// Decodes the `buckets` and `streams` blocks of an OIDC rule, which grant a user some keys of a
// bucket or subjects of a stream.

import { goQuote } from "../../formats/go-quote.ts";
import { claimPlaceholder } from "../options/oidc-options.ts";
import type { StreamGrant } from "../options/user-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { type BlockKeys, readBlock, section } from "./block-keys.ts";
import { decodeTemplateList } from "./claim-templates.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { entriesOf } from "./expect.ts";

const grantKeys: BlockKeys<StreamGrant> = {
  read: section("read", decodeTemplateList),
  write: section("write", decodeTemplateList),
};

/** The value of each stream is a block with `read` and `write`, or the subjects for both. */
export function decodeStreamGrants(
  node: ConfigNode,
  diagnostics: Diagnostics,
): readonly StreamGrant[] {
  return entriesOf(node, "a block of names and their subjects").map((entry) => {
    const { key: name, content } = entry;
    if (name === "" || /[\s.*>/\\{}]/.test(name)) {
      diagnostics.error(entry, `${goQuote(name)} is not the name of a stream or bucket`);
    }
    if (content.kind === "map") {
      return readBlock(entry, grantKeys, { name, read: [], write: [] }, diagnostics);
    }
    const subjects = decodeTemplateList(entry, diagnostics);
    return { name, read: subjects, write: subjects };
  });
}

/**
 * Returns the grants on the streams of the buckets. A claim in a key always has the encoding that
 * clients accept there.
 */
export function decodeBucketGrants(
  node: ConfigNode,
  diagnostics: Diagnostics,
): readonly StreamGrant[] {
  return decodeStreamGrants(node, diagnostics).map(({ name, read, write }) => {
    const subjectOf = (key: string): string =>
      `$KV.${name}.${key.replace(claimPlaceholder, "{{key($1$2)}}")}`;
    return { name: `KV_${name}`, read: read.map(subjectOf), write: write.map(subjectOf) };
  });
}
