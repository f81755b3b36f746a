// Implements the `dead-letters` command, which lists, resends or discards the dead letters in a stream.

import { decoratedValues } from "../base/decorated-text.ts";
import { messageOf } from "../base/server-error.ts";
import { type ClientConnection, protocolWord } from "../client/client-connection.ts";
import { type DeadLetter, DeadLetterStream } from "../client/dead-letter-stream.ts";
import { dialServer } from "../client/dial-server.ts";
import { parseLinkUrl } from "../config/options/link-url.ts";
import { hostAndPort } from "../formats/address.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import { signNonce } from "../formats/nkey.ts";
import type { Host } from "../ports/host.ts";

const usage = `Usage: PROGRAM dead-letters list STREAM [--subject SUBJECT] [--json]
       PROGRAM dead-letters resend|discard STREAM SEQUENCE...
       PROGRAM dead-letters resend|discard STREAM --all [--subject SUBJECT]

STREAM is the stream that stores the dead letters. resend publishes each to its original subject, then deletes it.

    -s, --server URL         nats://user:password@host:port (default: $NATS_URL, or nats://127.0.0.1:4222)
        --creds FILE         credentials file or nkey seed (default: $NATS_CREDS)
        --tlsca FILE         CA certificate for verifying the server
        --tlscert FILE --tlskey FILE
                             client certificate and private key
        --tlsfirst           perform the TLS handshake before the server's INFO
        --inbox-prefix TEXT  prefix of reply subjects (default: _INBOX)
        --js-domain DOMAIN   JetStream domain of the stream
`;

const defaultPort = 4222;
const loginTimeoutMillis = 10_000;

/** The connection flags that take a value. */
const connectionFlags: readonly string[] = [
  "server",
  "creds",
  "tlsca",
  "tlscert",
  "tlskey",
  "inbox-prefix",
];

const valueFlags: ReadonlySet<string> = new Set([...connectionFlags, "subject", "js-domain"]);
const switches: ReadonlySet<string> = new Set(["all", "json", "tlsfirst"]);

export interface CommandOutput {
  readonly program: string;
  print(text: string): void;
  /** Prints an error message. */
  fail(message: string): void;
}

interface Command {
  readonly action: "list" | "resend" | "discard";
  readonly stream: string;
  readonly sequences: readonly number[];
  readonly flags: ReadonlyMap<string, string>;
}

/** Returns the exit code. */
export async function deadLettersCommand(
  args: readonly string[],
  host: Host,
  output: CommandOutput,
): Promise<number> {
  const command = parseCommand(args);
  if (command === null) {
    output.print(usage.replaceAll("PROGRAM", output.program));
    return args.includes("-h") || args.includes("--help") ? 0 : 1;
  }
  const client = await logIn(host, command.flags).catch((failure: unknown) => {
    output.fail(messageOf(failure));
    return null;
  });
  if (client === null) {
    return 1;
  }
  const domain = command.flags.get("js-domain");
  const prefix = domain === undefined ? "$JS.API" : `$JS.${domain}.API`;
  const letters = new DeadLetterStream(client, host.clock, command.stream, prefix);
  const isComplete = await run(command, letters, output);
  client.close();
  return isComplete ? 0 : 1;
}

async function run(
  { action, stream, sequences, flags }: Command,
  letters: DeadLetterStream,
  { print, fail }: CommandOutput,
): Promise<boolean> {
  let done = 0;
  let failed = 0;
  const apply = async (sequence: number): Promise<void> => {
    const error = action === "list" ? null : await letters[action](sequence);
    if (error === null) {
      done += 1;
    } else {
      failed += 1;
      fail(printable(`dead letter ${sequence}: ${error}`));
    }
  };
  const visit = (letter: DeadLetter): Promise<void> => {
    if (action === "list") {
      print(`${flags.has("json") ? JSON.stringify(letter) : printable(describe(letter))}\n`);
    }
    return apply(letter.seq);
  };
  for (const sequence of sequences) {
    await apply(sequence);
  }
  const error = sequences.length > 0 ? null : await letters.each(flags.get("subject") ?? "", visit);
  if (error !== null) {
    fail(printable(`stream ${stream}: ${error}`));
  } else if (!flags.has("json")) {
    const verb = { list: "found", resend: "resent", discard: "discarded" }[action];
    print(`${done} dead letter${done === 1 ? "" : "s"} ${verb}\n`);
  }
  return error === null && failed === 0;
}

function describe(letter: DeadLetter): string {
  const { seq, time, subject, stream, consumer, reason, description, deliveries } = letter;
  const why = description === "" ? reason : `${reason} (${description})`;
  return `${seq}  ${time}  ${subject}  ${stream} > ${consumer}  deliveries: ${deliveries}  ${why}`;
}

/** Headers come from clients, and must not control the terminal. */
function printable(text: string): string {
  return text.replace(/\p{Cc}/gu, "?");
}

/** Returns null if the arguments are invalid. */
function parseCommand(args: readonly string[]): Command | null {
  const flags = new Map<string, string>();
  const words: string[] = [];
  const rest = args.map((word) => (word === "-s" ? "--server" : word));
  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    const [name = "", ...inline] = word.slice("--".length).split("=");
    if (!word.startsWith("-")) {
      words.push(word);
    } else if (switches.has(name) && inline.length === 0) {
      flags.set(name, "true");
    } else {
      const value = inline.length > 0 ? inline.join("=") : rest.shift();
      if (!valueFlags.has(name) || value === undefined) {
        return null;
      }
      flags.set(name, value);
    }
  }
  return commandOf(words, flags);
}

function commandOf(words: readonly string[], flags: ReadonlyMap<string, string>): Command | null {
  const [action, stream = "", ...numbers] = words;
  if (action !== "list" && action !== "resend" && action !== "discard") {
    return null;
  }
  const isForAll = action === "list" || flags.has("all");
  const isSelectionValid = isForAll
    ? numbers.length === 0
    : numbers.length > 0 && !flags.has("subject");
  const areNumbers = numbers.every((text) => /^[1-9]\d{0,14}$/.test(text));
  return protocolWord.test(stream) && isSelectionValid && areNumbers
    ? { action, stream, sequences: numbers.map(Number), flags }
    : null;
}

/**
 * Connects a command to a server as a client, with the connection flags and environment variables of the `nats` tool. Rejects
 * with an error whose message contains no secrets.
 */
async function logIn(host: Host, flags: ReadonlyMap<string, string>): Promise<ClientConnection> {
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
  const signed = signNonce(values.at(-1) ?? text.trim(), nonce, crypto);
  if (signed === null) {
    throw new Error("the credentials file contains no nkey seed");
  }
  const { key, signature: sig } = signed;
  return values.length > 1 ? { jwt: values[0], sig } : { nkey: key, sig };
}
