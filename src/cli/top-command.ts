// Implements the `top` command, which shows what keeps the servers of a cluster busy. It reads the
// load from a monitoring port, or through a system request.

import { utf8Text } from "../base/bytes.ts";
import { messageOf, ServerError } from "../base/server-error.ts";
import { utf8Bytes } from "../base/text.ts";
import { trimEnd } from "../base/trim.ts";
import { withoutLogin } from "../config/options/link-url.ts";
import { Fields, isJsonObject, type JsonObject, parseJsonObject } from "../formats/json-fields.ts";
import { objectsIn } from "../monitor/diagnosis/page-fields.ts";
import type { Host } from "../ports/host.ts";
import { type Login, logIn } from "./client-login.ts";
import {
  type Command,
  type CommandDeps,
  type CommandLine,
  type FlagValues,
  integerFlag,
  jsonFlag,
  operands,
  printable,
  requireUsage,
  type Terminal,
} from "./command.ts";
import { loginFlags } from "./login-settings.ts";
import { type ClusterLoad, rowsFitting, topLines } from "./top-screen.ts";

export const topCommand: Command = {
  name: "top",
  summary: "show which accounts, connections and streams keep the servers busy",
  forms: ["[URL|HOST:PORT] [--name SERVER] [--account NAME] [--limit N] [--json]"],
  description: `Shows the load of a cluster, live in a terminal and otherwise once. It reads the monitoring port at URL, or else logs in as a client.
A user outside the system account sees only the user's own account.`,
  flags: [
    { names: ["name"], value: "SERVER", help: "show only this server" },
    { names: ["account"], value: "NAME", help: "show only this account" },
    {
      names: ["limit"],
      value: "N",
      help: "list N entries in each table (default: 10, at most 100)",
    },
    jsonFlag,
    ...loginFlags,
  ],
  run,
};

const defaultLimit = 10;
const maxLimit = 100;
/** The number of servers is unknown, so a system request collects replies for this long. */
const collectMillis = 1500;
const refreshMillis = 2000;
const httpOptions = { timeoutMillis: 10_000, maxBytes: 64 * 1024 * 1024, tls: null };
const escapes = {
  open: "\x1b[?1049h\x1b[?25l\x1b[?7l",
  close: "\x1b[?7h\x1b[?25h\x1b[?1049l",
  home: "\x1b[H",
  clearLine: "\x1b[K",
  clearRest: "\x1b[J",
} as const;

interface Selection {
  /** "" selects all. */
  readonly server: string;
  readonly account: string;
  readonly limit: number;
}

interface Reports {
  readonly servers: readonly JsonObject[];
  readonly missing: ClusterLoad["missing"];
}

interface Source extends Disposable {
  /** Rejects with ServerError. */
  read(): Promise<Reports>;
}

async function run(line: CommandLine, deps: CommandDeps): Promise<number> {
  const { flags } = line;
  const [target = ""] = operands(line, "[URL]");
  const selection = {
    server: flags.get("name") ?? "",
    account: flags.get("account") ?? "",
    limit: integerFlag(flags, "limit", 1, maxLimit) ?? defaultLimit,
  };
  using source = sourceOf(deps.host, target, flags, selection);
  const first = await source.read();
  if (flags.has("json")) {
    deps.print(`${JSON.stringify(first, null, 2)}\n`);
  } else if (deps.terminal === undefined) {
    deps.print(`${topLines(loadOf(first), selection.limit).join("\n")}\n`);
  } else {
    await watch(source, first, selection.limit, { ...deps, terminal: deps.terminal });
  }
  return 0;
}

function sourceOf(host: Host, target: string, flags: FlagValues, selection: Selection): Source {
  const isClientUrl = /^(?:nats|tls):\/\//i.test(target);
  const stray = loginFlags.map(({ names }) => names.at(-1) ?? "").find((name) => flags.has(name));
  if (target === "" || isClientUrl) {
    requireUsage(target === "" || !flags.has("server"), "--server and a URL cannot be combined");
    return new ClientSource(
      host,
      isClientUrl ? new Map([...flags, ["server", target]]) : flags,
      selection,
    );
  }
  requireUsage(stray === undefined, `--${stray} does not apply to a monitoring URL`);
  const url = target.includes("://") ? target : `http://${target.replace(/^:/, "127.0.0.1:")}`;
  requireUsage(
    /^https?:\/\//i.test(url),
    "top needs the URL of the monitoring port, such as http://127.0.0.1:8222",
  );
  return { read: () => readPort(host, url, selection), [Symbol.dispose]: () => undefined };
}

async function readPort(host: Host, url: string, selection: Selection): Promise<Reports> {
  const query = new URLSearchParams({ ...selection, limit: `${selection.limit}` });
  const failed = (reason: string): never => {
    throw new ServerError("top", printable(`${withoutLogin(url)}: ${reason}`));
  };
  const { status, body } = await host.httpClient
    .get(`${trimEnd(url, "/")}/dashboard/load?${query}`, httpOptions)
    .catch((failure) => failed(messageOf(failure)));
  const parsed = parseJsonObject(body);
  if (status !== 200 || !parsed.ok) {
    const hint = status === 404 ? "; the server must run Midge 2.0 or later" : "";
    return failed(`the request for the load returned status ${status}${hint}`);
  }
  const response = new Fields(parsed.value);
  const servers = response.array("servers").filter(isJsonObject);
  const missing = Array.from(objectsIn(response, "missing"), (one) => ({
    server: one.string("server", ""),
    reason: one.string("reason", ""),
  }));
  const [first] = missing;
  return servers.length === 0 && first !== undefined
    ? failed(`${first.server} sent no report, because ${first.reason}`)
    : { servers, missing };
}

/** Logs in again after a disconnect, and remembers the servers that have replied before. */
class ClientSource implements Source {
  readonly #host: Host;
  readonly #flags: FlagValues;
  readonly #selection: Selection;
  readonly #seen: Set<string> = new Set();
  #login: Login | null = null;

  constructor(host: Host, flags: FlagValues, selection: Selection) {
    this.#host = host;
    this.#flags = flags;
    this.#selection = selection;
  }

  async read(): Promise<Reports> {
    if (this.#login?.client.isClosed !== false) {
      this.#login = await logIn(this.#host, this.#flags);
    }
    const { server, account, limit } = this.#selection;
    const options = { server_name: server, exact_match: true, account, limit };
    const replies = await this.#login.client.request({
      subject: "$SYS.REQ.SERVER.PING.LOADZ",
      payload: utf8Bytes(JSON.stringify(options)),
      timeoutMillis: collectMillis,
      isForAll: true,
    });
    const servers = (replies.ok ? replies.value : []).flatMap(({ payload }) => {
      const parsed = parseJsonObject(utf8Text(payload));
      const data = parsed.ok ? parsed.value["data"] : null;
      return isJsonObject(data) ? [data] : [];
    });
    if (servers.length === 0) {
      const reason = replies.ok ? "invalid response" : replies.refusal;
      const which = server === "" ? "a server" : `a server named ${server}`;
      const needs = `this command needs ${which} with Midge 2.0 or later and a system account`;
      throw new ServerError("top", printable(`cannot get the load: ${reason}; ${needs}`));
    }
    const shown = servers[0]?.["account"];
    if (account !== "" && shown !== account) {
      throw new ServerError("top", printable(`this user can see only the account ${shown}`));
    }
    return { servers, missing: this.#missingFrom(servers) };
  }

  #missingFrom(servers: readonly JsonObject[]): Reports["missing"] {
    const names = new Set(servers.map((one) => String(one["server_name"])));
    for (const name of names) {
      this.#seen.add(name);
    }
    const reason = "it did not respond in time";
    return Array.from(this.#seen.difference(names), (server) => ({ server, reason }));
  }

  [Symbol.dispose](): void {
    this.#login?.[Symbol.dispose]();
  }
}

function loadOf({ servers, missing }: Reports): ClusterLoad {
  return { servers: servers.map((server) => new Fields(server)), missing };
}

/**
 * Redraws the terminal until the command is interrupted. A failed request keeps the last tables.
 */
async function watch(
  source: Source,
  first: Reports,
  limit: number,
  { host, print, interrupted, terminal }: CommandDeps & { readonly terminal: Terminal },
): Promise<void> {
  const stopped = interrupted().then(() => null);
  const next = async (dueMillis: number): Promise<Reports | string> => {
    const waitMillis = dueMillis - host.clock.monotonicMillis();
    await new Promise<void>((resolve) => host.timers.after(waitMillis, resolve));
    return await source.read().catch(messageOf);
  };
  let load = loadOf(first);
  let startMillis = host.clock.monotonicMillis();
  print(escapes.open);
  try {
    for (let result: Reports | string | null = first; result !== null;) {
      load = typeof result === "string" ? load : loadOf(result);
      const status =
        typeof result === "string" ? `Out of date: ${result}` : "Press Ctrl-C to quit.";
      const lines = [status, ...topLines(load, rowsFitting(load, terminal.rows - 1, limit))];
      const visible = lines.slice(0, terminal.rows).map((text) => escapes.clearLine + text);
      print(escapes.home + visible.join("\n") + escapes.clearRest);
      startMillis = Math.max(startMillis + refreshMillis, host.clock.monotonicMillis());
      result = await Promise.race([stopped, next(startMillis)]);
    }
  } finally {
    print(escapes.close);
  }
}
