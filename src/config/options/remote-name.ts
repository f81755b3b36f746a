// By what one hub of a leaf node is told from another, and how texts name it.

import { quote, quoteAll } from "../syntax/quote.ts";
import type { LeafnodeRemote } from "./leafnode-options.ts";
import type { LinkUrl } from "./link-options.ts";
import { hostAndPort } from "./link-url.ts";

/** Holds what is secret: for comparisons only. */
export function remoteIdentity({ urls, account, credentialsFile, nkey }: LeafnodeRemote): string {
  return JSON.stringify([urls, account, credentialsFile, nkey]);
}

/** Without what is secret. */
export function remoteName({ urls, account, credentialsFile, nkey }: LeafnodeRemote): string {
  const key = nkey === null ? "" : ', nkey="[REDACTED]"';
  const login = credentialsFile === null ? key : `, credentials=${quote(credentialsFile)}`;
  return `urls=${formatUrls(urls)}, account=${quote(account ?? "$G")}${login}`;
}

export function formatUrls(urls: readonly LinkUrl[]): string {
  return quoteAll(urls.map((url) => `${url.scheme}://${hostAndPort(url)}`));
}
