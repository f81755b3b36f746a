// Checks the metadata of streams and consumers for misspelt or misplaced `midge.*` keys.

import { ignoredKeyWarnings } from "../../formats/extension-keys.ts";
import type { Finding } from "./diagnostic.ts";

/** `asset` has the names of the account, the stream and, for a consumer, the consumer. */
export function checkMetadata(
  kind: "stream" | "consumer",
  asset: readonly string[],
  metadata: Readonly<Record<string, string>> | null,
): readonly Finding[] {
  return ignoredKeyWarnings(kind, metadata).map((problem) => ({
    check: "metadata_ignored",
    severity: "warning",
    subject: `${kind} '${asset.join(" > ")}'`,
    asset,
    problem,
    advice: `correct or remove the key; the ${kind} works as if it were not set`,
  }));
}
