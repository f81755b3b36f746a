// Identifies leaf node remotes, both for comparison and in messages.

import { quote, quoteAll } from "../syntax/quote.ts";
import type { LeafnodeRemote } from "./leafnode-options.ts";
import type { LinkUrl } from "./link-options.ts";
import { hostAndPort } from "./link-url.ts";

/** Returns a key that identifies a remote. It contains secrets, so use it only for comparisons. */
export function remoteIdentity({ urls, account, credentialsFile, nkey }: LeafnodeRemote): string {
  return JSON.stringify([urls, account, credentialsFile, nkey]);
}

/** Describes a remote for messages, without secrets. */
export function remoteName({ urls, account, credentialsFile, nkey }: LeafnodeRemote): string {
  const key = nkey === null ? "" : ', nkey="[REDACTED]"';
  const login = credentialsFile === null ? key : `, credentials=${quote(credentialsFile)}`;
  return `urls=${formatUrls(urls)}, account=${quote(account ?? "$G")}${login}`;
}

export function formatUrls(urls: readonly LinkUrl[]): string {
  return quoteAll(urls.map((url) => `${url.scheme}://${hostAndPort(url)}`));
}
