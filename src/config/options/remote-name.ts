// Identifies leaf node remotes, both for comparison and in messages.

import { hostAndPort } from "../../formats/address.ts";
import { goQuote, goQuoteAll } from "../../formats/go-quote.ts";
import type { LeafnodeRemote } from "./leafnode-options.ts";
import type { LinkUrl } from "./link-options.ts";

/** Returns a key that identifies a remote. It contains secrets, so use it only for comparisons. */
export function remoteIdentity({ urls, account, credentialsFile, nkey }: LeafnodeRemote): string {
  return JSON.stringify([urls, account, credentialsFile, nkey]);
}

/** Describes a remote for messages, without secrets. */
export function remoteName({ urls, account, credentialsFile, nkey }: LeafnodeRemote): string {
  const key = nkey === null ? "" : ', nkey="[REDACTED]"';
  const login = credentialsFile === null ? key : `, credentials=${goQuote(credentialsFile)}`;
  return `urls=${formatUrls(urls)}, account=${goQuote(account ?? "$G")}${login}`;
}

export function formatUrls(urls: readonly LinkUrl[]): string {
  return goQuoteAll(urls.map((url) => `${url.scheme}://${hostAndPort(url)}`));
}
