// Decodes the http_auth block, which sets the credentials for the monitoring port.

import type { HttpLogin } from "../options/options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { aliases, type BlockKey, type BlockKeys, readBlock } from "./block-keys.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { stringOrNull } from "./expect.ts";

type Key = BlockKey<HttpLogin>;

const keys: BlockKeys<HttpLogin> = {
  ...aliases<Key>("user username", (reading, node) => {
    reading.user = stringOrNull(node) ?? "";
  }),
  ...aliases<Key>("pass password", (reading, node) => {
    reading.password = stringOrNull(node) ?? "";
  }),
};

/** Both the user and the password must be non-empty, so that an empty variable cannot leave the port unprotected. */
export function decodeHttpAuth(node: ConfigNode, diagnostics: Diagnostics): HttpLogin | null {
  const login = { user: "", password: "" };
  readBlock(node, keys, login, diagnostics);
  if (login.user === "" || login.password === "") {
    diagnostics.error(node, "http_auth needs a user and a password");
  }
  return login;
}
