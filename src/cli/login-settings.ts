// Collects the settings with which a command connects to a server. They come from the same places
// as those of the `nats` tool: a flag, or else an environment variable, or else a context.

import { utf8Text } from "../base/bytes.ts";
import { ServerError } from "../base/server-error.ts";
import { trimEnd } from "../base/trim.ts";
import { type JsonObject, parseJsonObject } from "../formats/json-fields.ts";
import type { Host } from "../ports/host.ts";
import type { FlagValues } from "./command.ts";
import type { Flag } from "./flag-scanner.ts";

type SettingsDeps = Pick<Host, "disk" | "process">;

interface LoginFlag extends Flag {
  readonly name: string;
  /** The key in a context's file; "" if there is none. */
  readonly key: string;
  /** The environment variable; "" if there is none. */
  readonly variable: string;
}

function setting(form: string, key: string, variable: string, help: string): LoginFlag {
  const [name = "", value] = form.split(" ");
  const text = variable === "" ? help : `${help} ($${variable})`;
  return { name, names: [name], key, variable, help: text, ...(value && { value }) };
}

export const loginFlags: readonly LoginFlag[] = [
  {
    ...setting(
      "server URL,...",
      "url",
      "NATS_URL",
      "servers to try in order; default: 127.0.0.1:4222",
    ),
    names: ["s", "server"],
  },
  setting("context NAME", "", "NATS_CONTEXT", "context of the nats tool"),
  setting("no-context", "", "", "ignore the selected context"),
  setting("user NAME", "user", "NATS_USER", "user, if the URL has none; alone, a token"),
  setting("password TEXT", "password", "NATS_PASSWORD", "password"),
  setting("token TEXT", "token", "NATS_TOKEN", "token"),
  setting("creds FILE", "creds", "NATS_CREDS", "credentials file or nkey seed"),
  setting("nkey FILE", "nkey", "NATS_NKEY", "nkey seed"),
  setting("jwt TEXT", "user_jwt", "NATS_JWT", "user JWT"),
  setting("seed TEXT", "user_seed", "NATS_SEED", "nkey seed of that user"),
  setting("tlsca FILE", "ca", "NATS_CA", "CA certificate for verifying the server"),
  setting("tlscert FILE", "cert", "NATS_CERT", "client certificate"),
  setting("tlskey FILE", "key", "NATS_KEY", "its private key"),
  setting("tlsfirst", "tls_first", "", "perform the TLS handshake before the server's INFO"),
  setting("inbox-prefix TEXT", "inbox_prefix", "", "prefix of reply subjects (default: _INBOX)"),
  setting("js-domain DOMAIN", "jetstream_domain", "", "JetStream domain"),
  setting("js-api-prefix TEXT", "jetstream_api_prefix", "", "prefix of an imported JetStream API"),
];

/** If one of these is given outside the context, none of the context's credentials is used. */
const identities: readonly string[] = ["user", "token", "creds", "nkey", "jwt"];
const credentials: readonly string[] = [...identities, "password", "seed"];
/** These can be a reference, such as `env://NAME`, wherever they are given. */
const keySettings: readonly string[] = ["creds", "nkey", "jwt", "seed"];
/** These can be a reference only in a context, so that a flag can give any password. */
const passwordSettings: readonly string[] = ["password", "token"];
const tlsSettings: readonly string[] = ["tlsca", "tlscert", "tlskey"];
const seedForm = /\bS[A-Z2-7]{57}/;
const unsupportedKeys: readonly string[] = ["socks_proxy", "nsc", "windows_cert_store"];

/**
 * Returns the settings that have a value, by flag name. Credentials are read from their files.
 * Throws ServerError if the context or a reference cannot be used.
 */
export function loginSettings(deps: SettingsDeps, flags: FlagValues): FlagValues {
  const settings = new Map<string, string>();
  const add = (name: string, text: string, isSaved: boolean): void => {
    // A credentials file overrides an nkey file, which then need not exist.
    if (name !== "nkey" || !settings.has("creds")) {
      settings.set(name, resolved(deps, name, text, isSaved));
    }
  };
  for (const { name, variable } of loginFlags) {
    const value = flags.get(name) ?? (variable && deps.process.environment(variable));
    if (value) {
      add(name, value, false);
    }
  }
  const context = settings.has("no-context") ? {} : readContext(deps, settings);
  const replaced = identities.some((name) => settings.has(name)) ? credentials : [];
  for (const flag of loginFlags) {
    const value = context[flag.key];
    if (value && !settings.has(flag.name) && !replaced.includes(flag.name)) {
      add(flag.name, String(value), true);
    }
  }
  return settings;
}

function readContext({ disk, process }: SettingsDeps, settings: FlagValues): JsonObject {
  const parent =
    process.environment("XDG_CONFIG_HOME") || `${process.environment("HOME") ?? ""}/.config`;
  const selection = `${parent}/nats/context.txt`;
  // The selected context's credentials are not sent to a server that was named elsewhere.
  const usesSelection = !settings.has("server") && disk.exists(selection);
  const name = settings.get("context") ?? (usesSelection ? disk.readText(selection).trim() : "");
  if (name === "") {
    return {};
  }
  const isFile = name.includes("/") || (name.endsWith(".json") && disk.exists(name));
  const path = isFile ? name : `${parent}/nats/context/${name}.json`;
  if (!disk.exists(path)) {
    throw new ServerError(
      "login",
      `unknown context ${JSON.stringify(name)}: ${path} does not exist`,
    );
  }
  const parsed = parseJsonObject(disk.readText(path));
  if (!parsed.ok) {
    throw new ServerError("login", `the context ${path} is not a JSON object`);
  }
  const unsupported = unsupportedKeys.find((key) => parsed.value[key]);
  if (unsupported !== undefined) {
    throw new ServerError(
      "login",
      `the context ${path} sets ${unsupported}, which is not supported`,
    );
  }
  return parsed.value;
}

function mayBeReference(name: string, text: string, isSaved: boolean): boolean {
  return (
    keySettings.includes(name) ||
    tlsSettings.includes(name) ||
    (isSaved && (passwordSettings.includes(name) || /^(?:file|env):\/\//.test(text)))
  );
}

/** Returns the path of a TLS file, and the content of any other setting. */
function resolved(deps: SettingsDeps, name: string, text: string, isSaved: boolean): string {
  if (!mayBeReference(name, text, isSaved)) {
    return text;
  }
  const isTlsFile = tlsSettings.includes(name);
  const [prefix = ""] = /^(?:(?:file|env|op|nsc):\/\/|data:)/i.exec(text) ?? [];
  const [scheme, rest] = [prefix.toLowerCase(), text.slice(prefix.length)];
  const fail = (problem: string): never => {
    throw new ServerError("login", `${isSaved ? "the context's " : "--"}${name} ${problem}`);
  };
  if (scheme === "file://" || (scheme === "" && isPath(name, text))) {
    const path = isSaved || scheme !== "" ? expandedPath(deps, rest) : rest;
    // The error of a missing file would print the seed.
    if (seedForm.test(path) && !deps.disk.exists(path)) {
      fail("contains a seed instead of the path of a file");
    }
    return isTlsFile ? path : withoutLineEnd(deps.disk.readText(path));
  }
  if (scheme === "") {
    return text;
  }
  if (!isTlsFile && scheme === "env://") {
    const value = deps.process.environment(rest);
    return withoutLineEnd(value || fail(`cannot be read: the variable ${rest} is not set`));
  }
  if (!isTlsFile && scheme === "data:") {
    return withoutLineEnd(embeddedText(rest) ?? fail("is not valid base64 after data:;base64,"));
  }
  return fail(`uses ${scheme}, which is not supported: give --${name} a file or value instead`);
}

/** A JWT or seed is usually the value itself, which contains no slash. */
function isPath(name: string, text: string): boolean {
  return name === "jwt" || name === "seed" ? text.includes("/") : !passwordSettings.includes(name);
}

function expandedPath({ process }: SettingsDeps, path: string): string {
  return path
    .replace(/^~/, "$HOME")
    .replace(/\$\{?(\w+)\}?/g, (_, name) => process.environment(name) ?? "");
}

/** Decodes what follows `data:` in a URI. Returns null unless it is base64. */
function embeddedText(uri: string): string | null {
  const comma = uri.indexOf(",");
  try {
    return comma >= 0 && uri.slice(0, comma).includes("base64")
      ? utf8Text(Uint8Array.fromBase64(uri.slice(comma + 1)))
      : null;
  } catch {
    return null;
  }
}

/** A password may end with a space. */
function withoutLineEnd(text: string): string {
  return trimEnd(text, "\r\n");
}
