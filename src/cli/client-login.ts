// Parses the arguments of the commands that connect to a server as a client, and logs them in. The flags and environment
// variables are those of the `nats` tool.

import { decoratedValues } from "../base/decorated-text.ts";
import { messageOf } from "../base/server-error.ts";
import { type ClientConnection, protocolWord } from "../client/client-connection.ts";
import { dialServer } from "../client/dial-server.ts";
import { parseLinkUrl } from "../config/options/link-url.ts";
import { hostAndPort } from "../formats/address.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import { signNonce } from "../formats/nonce-signature.ts";
import type { Host } from "../ports/host.ts";

export const loginUsage = `    -s, --server URL         nats://user:password@host:port (default: $NATS_URL, or nats://127.0.0.1:4222)
        --user NAME --password TEXT
                             instead of those in the URL; a user alone is a token (default: $NATS_USER, $NATS_PASSWORD)
        --creds FILE         credentials file or nkey seed (default: $NATS_CREDS)
        --tlsca FILE         CA certificate for verifying the server
        --tlscert FILE --tlskey FILE
                             client certificate and private key
        --tlsfirst           perform the TLS handshake before the server's INFO
        --inbox-prefix TEXT  prefix of reply subjects (default: _INBOX)
        --js-domain DOMAIN   JetStream domain
`;

const defaultPort = 4222;
const loginTimeoutMillis = 10_000;

/** The connection flags that take a value. */
const connectionFlags: readonly string[] = [
  "server",
  "user",
  "password",
  "creds",
  "tlsca",
  "tlscert",
  "tlskey",
  "inbox-prefix",
  "js-domain",
];

export interface CommandOutput {
  readonly program: string;
  print(text: string): void;
  /** Prints an error message. */
  fail(message: string): void;
}

export interface ClientArguments {
  readonly words: readonly string[];
  /** Names and values in the order given. A flag may be repeated. */
  readonly flags: readonly (readonly [string, string])[];
}

export interface Login {
  readonly client: ClientConnection;
  /** "" if the server does not report it. */
  readonly account: string;
  /** The prefix of JetStream API subjects. */
  readonly prefix: string;
}

/** Accepts the connection flags and the command's own. Returns null if a flag is unknown or lacks its value. */
export function parseClientArguments(
  args: readonly string[],
  valueFlags: readonly string[],
  switches: readonly string[],
): ClientArguments | null {
  const flags: [string, string][] = [];
  const words: string[] = [];
  const rest = args.map((word) => (word === "-s" ? "--server" : word));
  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    const [name = "", ...inline] = word.slice("--".length).split("=");
    if (!word.startsWith("-")) {
      words.push(word);
    } else if (["tlsfirst", ...switches].includes(name) && inline.length === 0) {
      flags.push([name, "true"]);
    } else {
      const value = inline.length > 0 ? inline.join("=") : rest.shift();
      if (![...connectionFlags, ...valueFlags].includes(name) || value === undefined) {
        return null;
      }
      flags.push([name, value]);
    }
  }
  return { words, flags };
}

/** Names and headers come from clients, and must not control the terminal. */
export function printable(text: string): string {
  return text.replace(/\p{Cc}/gu, "?");
}

/** Rejects with an error whose message contains no secrets. */
export async function logIn(host: Host, flags: ReadonlyMap<string, string>): Promise<Login> {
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
  const user = url.user || setting("user", "NATS_USER");
  const pass = url.password || setting("password", "NATS_PASSWORD");
  const login = pass === "" ? { auth_token: user } : { user, pass };
  const signed =
    credentials === null ? {} : await signedLogin(host, credentials, await client.nonce());
  const fields = { ...(user === "" ? {} : login), ...signed, name: "midge", lang: "midge" };
  const joined = await client.join(fields, inbox);
  if (!joined.ok) {
    throw new Error(`cannot log in to ${hostAndPort(url)}: ${joined.refusal}`);
  }
  const domain = flags.get("js-domain") ?? "";
  const prefix = domain === "" ? "$JS.API" : `$JS.${domain}.API`;
  return { client, account: joined.value.account, prefix };
}

/** `text` is a credentials file, or an nkey seed. */
async function signedLogin({ crypto }: Host, text: string, nonce: string): Promise<JsonObject> {
  const values = decoratedValues(text);
  const signed = await signNonce(values.at(-1) ?? text.trim(), nonce, "client", crypto);
  if (signed === null) {
    throw new Error("the credentials file contains no nkey seed");
  }
  const { key, signature: sig } = signed;
  return values.length > 1 ? { jwt: values[0], sig } : { nkey: key, sig };
}
