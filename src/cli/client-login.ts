// Logs a command in to the first server of its list that accepts it.

import { decoratedValues } from "../base/decorated-text.ts";
import { accepted, type Result, refused } from "../base/result.ts";
import { messageOf, ServerError } from "../base/server-error.ts";
import { trimEnd } from "../base/trim.ts";
import { type ClientConnection, protocolWord } from "../client/client-connection.ts";
import { dialServer } from "../client/dial-server.ts";
import type { LinkUrl } from "../config/options/link-options.ts";
import { parseLinkUrl } from "../config/options/link-url.ts";
import { hostAndPort } from "../formats/address.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import { signNonce } from "../formats/nonce-signature.ts";
import type { Host } from "../ports/host.ts";
import type { TlsSettings } from "../ports/tls.ts";
import { type FlagValues, printable } from "./command.ts";
import { loginSettings } from "./login-settings.ts";
import { loginTls } from "./login-tls.ts";

const defaultPort = 4222;
const loginTimeoutMillis = 10_000;

/** Disposing closes the connection. */
export interface Login extends Disposable {
  readonly client: ClientConnection;
  /** The server's host and port, without credentials. */
  readonly address: string;
  /** "" if the server does not report it. */
  readonly account: string;
  /** The prefix of JetStream API subjects. */
  readonly prefix: string;
}

/** Rejects with a ServerError whose message contains no secrets. */
export async function logIn(host: Host, flags: FlagValues): Promise<Login> {
  const settings = loginSettings(host, flags);
  const tls = loginTls(host, settings);
  const failures: string[] = [];
  for (const url of urlsIn(settings.get("server") ?? "")) {
    const login = await logInTo(host, url, settings, tls);
    if (login.ok) {
      return login.value;
    }
    failures.push(login.refusal);
  }
  throw new ServerError("login", printable(failures.join("; ")));
}

function urlsIn(list: string): readonly LinkUrl[] {
  const texts = list.split(",").filter((text) => text.trim() !== "");
  return (texts.length === 0 ? ["127.0.0.1"] : texts).map((text) => {
    const url = parseLinkUrl(text, defaultPort);
    if (url === null || (url.scheme !== "nats" && url.scheme !== "tls")) {
      throw new ServerError("login", "the server must be a nats:// or tls:// URL");
    }
    return url;
  });
}

/** Rejects if the settings are invalid, because no other server would help. */
async function logInTo(
  host: Host,
  url: LinkUrl,
  settings: FlagValues,
  tls: TlsSettings,
): Promise<Result<Login, string>> {
  const inbox = settings.get("inbox-prefix") ?? "_INBOX";
  if (!protocolWord.test(inbox)) {
    throw new ServerError("login", "invalid inbox prefix");
  }
  const credentials = settings.get("creds") ?? settings.get("nkey") ?? settings.get("seed") ?? null;
  const wantsTls = url.scheme === "tls" || tls.authorities !== null || tls.certificate !== null;
  const tlsMode = settings.has("tlsfirst") ? "first" : wantsTls ? "required" : "optional";
  const client = await dialServer(host, { host: url.host, port: url.port, tls, tlsMode }).catch(
    messageOf,
  );
  if (typeof client === "string") {
    return refused(`cannot connect to ${hostAndPort(url)}: ${client}`);
  }
  using unlessJoined = new DisposableStack();
  unlessJoined.defer(() => client.close());
  using _timeout = host.timers.after(loginTimeoutMillis, () => client.close());
  const jwt = settings.get("jwt")?.trim();
  const signed =
    credentials === null
      ? { jwt }
      : await signedLogin(host, credentials, jwt, await client.nonce());
  const fields = { ...plainLogin(url, settings), ...signed, name: "midge", lang: "midge" };
  const joined = await client.join(fields, inbox);
  if (!joined.ok) {
    return refused(`cannot log in to ${hostAndPort(url)}: ${joined.refusal}`);
  }
  unlessJoined.move();
  const domain = settings.get("js-domain");
  const prefix = domain
    ? `$JS.${domain}.API`
    : trimEnd(settings.get("js-api-prefix") ?? "$JS.API", ".");
  return accepted({
    client,
    address: hostAndPort(url),
    account: joined.value.account,
    prefix,
    [Symbol.dispose]: () => client.close(),
  });
}

function plainLogin(url: LinkUrl, settings: FlagValues): JsonObject {
  const user = url.user || settings.get("user");
  const pass = url.password || settings.get("password");
  return user && pass ? { user, pass } : { auth_token: user ?? settings.get("token") };
}

/** `text` is a credentials file, or an nkey seed. */
async function signedLogin(
  { crypto }: Host,
  text: string,
  givenJwt: string | undefined,
  nonce: string,
): Promise<JsonObject> {
  const values = decoratedValues(text);
  // `nk -gen user -pubout` writes the public key after the seed.
  const seed = values.at(-1) ?? text.split(/\s/).find((word) => word.startsWith("S")) ?? "";
  const signed = await signNonce(seed, nonce, "client", crypto);
  if (signed === null) {
    throw new ServerError("login", "the credentials file contains no nkey seed");
  }
  const { key, signature: sig } = signed;
  const jwt = values.length > 1 ? values[0] : givenJwt;
  return jwt === undefined ? { nkey: key, sig } : { jwt, sig };
}
