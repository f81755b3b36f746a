// Connects a command to a server as a client, with the connection flags and environment variables of the `nats` tool.

import { utf8Bytes } from "../base/bytes.ts";
import { decoratedValues } from "../base/decorated-text.ts";
import { messageOf } from "../base/server-error.ts";
import { type ClientConnection, protocolWord } from "../client/client-connection.ts";
import { dialServer } from "../client/dial-server.ts";
import { parseLinkUrl } from "../config/options/link-url.ts";
import { hostAndPort } from "../formats/address.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import { decodeNkeySeed, encodePublicNkey } from "../formats/nkey.ts";
import type { Host } from "../ports/host.ts";

const defaultPort = 4222;
const loginTimeoutMillis = 10_000;

/** The connection flags that take a value. */
export const connectionFlags: readonly string[] = [
  "server",
  "creds",
  "tlsca",
  "tlscert",
  "tlskey",
  "inbox-prefix",
];

/** Rejects with an error whose message contains no secrets. */
export async function logIn(
  host: Host,
  flags: ReadonlyMap<string, string>,
): Promise<ClientConnection> {
  const setting = (flag: string, variable: string): string =>
    flags.get(flag) ?? host.process.environment(variable) ?? "";
  const file = (flag: string, variable: string): string | null =>
    setting(flag, variable) === "" ? null : host.disk.readText(setting(flag, variable));
  const [first = ""] = setting("server", "NATS_URL").split(",");
  const url = parseLinkUrl(first || "127.0.0.1", defaultPort);
  const inbox = flags.get("inbox-prefix") ?? "_INBOX";
  if (url === null || (url.scheme !== "nats" && url.scheme !== "tls")) {
    throw new Error("the server must be a nats:// or tls:// URL");
  }
  if (!protocolWord.test(inbox)) {
    throw new Error("invalid inbox prefix");
  }
  const credentials = file("creds", "NATS_CREDS");
  const tls = {
    certificate: file("tlscert", "NATS_CERT"),
    key: file("tlskey", "NATS_KEY"),
    authorities: file("tlsca", "NATS_CA"),
    verifiesPeer: true,
    minVersion: "1.2",
  } as const;
  const wantsTls = url.scheme === "tls" || tls.authorities !== null || tls.certificate !== null;
  const tlsMode = flags.has("tlsfirst") ? "first" : wantsTls ? "required" : "optional";
  const client = await dialServer(host, { host: url.host, port: url.port, tls, tlsMode }).catch(
    (failure: unknown) => {
      throw new Error(`cannot connect to ${hostAndPort(url)}: ${messageOf(failure)}`);
    },
  );
  using _timeout = host.timers.after(loginTimeoutMillis, () => client.close());
  const { user, password: pass } = url;
  const login = pass === "" ? { auth_token: user } : { user, pass };
  const signed = credentials === null ? {} : signedLogin(host, credentials, await client.nonce());
  const fields = { ...(user === "" ? {} : login), ...signed, name: "midge", lang: "midge" };
  const joined = await client.join(fields, inbox);
  if (!joined.ok) {
    throw new Error(`cannot log in to ${hostAndPort(url)}: ${joined.refusal}`);
  }
  return client;
}

/** `text` is a credentials file, or an nkey seed. */
function signedLogin({ crypto }: Host, text: string, nonce: string): JsonObject {
  const values = decoratedValues(text);
  const decoded = decodeNkeySeed(values.at(-1) ?? text.trim());
  if (decoded === null) {
    throw new Error("the credentials file contains no nkey seed");
  }
  const sig = crypto
    .signEd25519(decoded.seed, utf8Bytes(nonce))
    .toBase64({ alphabet: "base64url", omitPadding: true });
  return values.length > 1
    ? { jwt: values[0], sig }
    : { nkey: encodePublicNkey(decoded.role, crypto.ed25519PublicKey(decoded.seed)), sig };
}
