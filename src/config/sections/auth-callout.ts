// Decodes the auth_callout block, which delegates client authentication to an external service.

import type { AuthCalloutOptions } from "../options/auth-callout-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import {
  aliases,
  type BlockKey,
  type BlockKeys,
  field,
  readBlock,
  type Writable,
} from "./block-keys.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { entriesOf, itemsOf, publicKeyOf, stringOf } from "./expect.ts";

const globalAccount = "$G";

type CalloutKey = BlockKey<AuthCalloutOptions>;

const account: CalloutKey = (read, node) => {
  read.account = stringOf(node) || globalAccount;
};
const users: CalloutKey = field("users", textsOf);
const xkey: CalloutKey = (read, node) => {
  read.xkey = publicKeyOf(node, "curve");
};

const keys: BlockKeys<AuthCalloutOptions> = {
  issuer: (read, node) => {
    read.issuer = publicKeyOf(node, "account");
  },
  ...aliases("account acc", account),
  ...aliases("auth_users users", users),
  ...aliases("xkey key", xkey),
  allowed_accounts: field("accounts", textsOf),
};

function textsOf(node: ConfigNode): readonly string[] {
  return itemsOf(node).map((item) => stringOf(item));
}

export function decodeAuthCallout(
  node: ConfigNode,
  diagnostics: Diagnostics,
): AuthCalloutOptions | null {
  const read: Writable<AuthCalloutOptions> = {
    issuer: "",
    account: globalAccount,
    users: [],
    xkey: null,
    accounts: [],
  };
  entriesOf(node, "a block with issuer and auth_users");
  readBlock(node, keys, read, diagnostics);
  if (diagnostics.hasErrors) {
    return null;
  }
  if (read.issuer === "") {
    diagnostics.error(node, "Authorization callouts require an issuer to be specified");
  } else if (read.users.length === 0) {
    diagnostics.error(node, "Authorization callouts require authorized users to be specified");
  }
  return read;
}
