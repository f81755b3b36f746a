// Lists the copies of an account's streams in the bucket of tiered storage.

import { type Fields, isJsonObject, type JsonObject } from "../formats/json-fields.ts";

export interface TierCopies {
  readonly url: string;
  /** Includes the copies of deleted streams. */
  readonly copies: readonly JsonObject[];
}

/** `request` sends an operation below the API's prefix, and rejects if it fails. */
export async function listTierCopies(
  request: (operation: string, body: JsonObject) => Promise<Fields>,
): Promise<TierCopies> {
  const pages: (readonly JsonObject[])[] = [];
  let page: Fields | null = null;
  do {
    page = await request("STREAM.TIER.LIST", { after: page?.string("next", "") });
    pages.push([...page.array("streams"), ...page.array("deleted_streams")].filter(isJsonObject));
  } while (page.string("next", "") !== "");
  return { url: page.string("url", ""), copies: pages.flat() };
}
