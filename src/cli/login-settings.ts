// Collects the settings with which a command connects to a server. They come from the same places
// as those of the `nats` tool: a flag, or else an environment variable, or else a context.

import { ServerError } from "../base/server-error.ts";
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
const unsupportedKeys: readonly string[] = ["socks_proxy", "nsc", "windows_cert_store"];

/**
 * Returns the settings that have a value, by flag name. Throws ServerError if the context cannot be
 * used.
 */
export function loginSettings(deps: SettingsDeps, flags: FlagValues): FlagValues {
  const settings = new Map<string, string>();
  for (const { name, variable } of loginFlags) {
    const value = flags.get(name) ?? (variable && deps.process.environment(variable));
    if (value) {
      settings.set(name, value);
    }
  }
  const context = settings.has("no-context") ? {} : readContext(deps, settings);
  const replaced = identities.some((name) => settings.has(name)) ? credentials : [];
  for (const flag of loginFlags) {
    const value = context[flag.key];
    if (value && !settings.has(flag.name) && !replaced.includes(flag.name)) {
      settings.set(flag.name, contextValue(deps, flag, String(value)));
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
  const path = name.includes("/") ? name : `${parent}/nats/context/${name}.json`;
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

/**
 * A context may refer to a secret instead of containing it, and its paths may use `~` and
 * environment variables.
 */
function contextValue({ disk, process }: SettingsDeps, flag: LoginFlag, text: string): string {
  const [prefix = ""] = /^(?:(?:file|env|op|nsc):\/\/|data:)/.exec(text) ?? [];
  const rest = text.slice(prefix.length);
  const variable = (name: string): string => process.environment(name) ?? "";
  const isPath = flag.value === "FILE";
  if (prefix === "file://" || (prefix === "" && isPath)) {
    const path = rest.replace(/^~/, "$HOME").replace(/\$\{?(\w+)\}?/g, (_, name) => variable(name));
    return isPath ? path : disk.readText(path).trim();
  }
  if (prefix === "env://" && !isPath) {
    return variable(rest);
  }
  if (prefix !== "") {
    throw new ServerError(
      "login",
      `the context's ${flag.key} uses ${prefix}, which is not supported: give --${flag.name} instead`,
    );
  }
  return text;
}
