// Implements the `tier` command, which lists, uploads and restores the streams in the bucket of
// tiered storage, or releases a copy. A running server does the work, for the account that the
// command logs in to.

import { plural } from "../base/plural.ts";
import { messageOf } from "../base/server-error.ts";
import { utf8Bytes } from "../base/text.ts";
import {
  type ApiFailure,
  type ApiReply,
  apiErrorCode,
  isElectionError,
  requestApi,
} from "../client/api-request.ts";
import type { Request } from "../client/client-connection.ts";
import { JetStreamClient } from "../client/jetstream-client.ts";
import { listTierCopies } from "../client/tier-copies.ts";
import { friendlyBytes } from "../config/syntax/quantity.ts";
import { assetNameForm } from "../formats/asset-name.ts";
import { Fields, type JsonObject } from "../formats/json-fields.ts";
import type { Host } from "../ports/host.ts";
import { type Login, logIn } from "./client-login.ts";
import {
  type Command,
  type CommandDeps,
  type CommandLine,
  type CommandOutput,
  integerFlag,
  jsonFlag,
  operands,
  printable,
  requireAtMostOne,
  requireUsage,
} from "./command.ts";
import { loginFlags } from "./login-settings.ts";

const copyFlag = {
  names: ["copy"],
  value: "ID",
  help: "the copy, as shown by list; restore needs it only for a deleted copy, or if there are several",
};

export const tierCommand: Command = {
  name: "tier",
  summary: "list, upload or restore the streams in the bucket of tiered storage",
  forms: [
    "list [--json]",
    "upload STREAM",
    "restore STREAM [--copy ID | --latest] [--as NAME] [--subjects LIST] [flags]",
    "restore --all [--latest] [flags]",
    "release STREAM --copy ID [--force]",
  ],
  description: `list shows the account's streams in the bucket of the server's tiered_storage block. restore creates a stream and its
durable consumers from the bucket, up to its last upload, without downloading its messages. release permanently deletes a
copy whose servers no longer exist or whose stream was deleted, and the objects that no other copy uses. upload brings the
bucket up to date with a running stream at once.`,
  flags: loginFlags,
  actions: {
    list: [jsonFlag],
    upload: [],
    restore: [
      { names: ["all"], help: "restore every stream in the bucket that the account does not have" },
      copyFlag,
      { names: ["latest"], help: "of several copies, restore the one that was updated last" },
      { names: ["as"], value: "NAME", help: "give the restored stream another name" },
      { names: ["subjects"], value: "LIST", help: "give it other subjects, separated by commas" },
      { names: ["no-consumers"], help: "restore without the durable consumers" },
      {
        names: ["replicas"],
        value: "N",
        help: "instead of the stream's former number of replicas",
      },
      { names: ["no-placement"], help: "ignore the stream's former cluster and tags" },
      {
        names: ["skip-damaged"],
        help: "restore without the messages of missing or damaged objects",
      },
    ],
    release: [
      copyFlag,
      { names: ["force"], help: "release a copy even if another server may be using it" },
    ],
  },
  run,
};

const maxReplicas = 9;
/** The server repeats a request to a stalled bucket for about three minutes. */
const timeoutMillis = 240_000;
/**
 * After this long without a reply, the command checks that the server knows the request at all, and
 * waits as long for that. nats-server never responds to it.
 */
const probeMillis = 6000;

interface Task {
  readonly action: string;
  readonly stream: string;
  readonly flags: ReadonlyMap<string, string>;
}

/**
 * Sends a request below the API's prefix. Rejects with a Refusal, or with another error if the
 * server is unreachable. It is repeated after an election, unless it is sent "once".
 */
type Ask = (subject: string, body: object, times?: "once") => Promise<Fields>;
type Print = (text: string) => void;

/** A request about one stream has failed. */
class Refusal extends Error {
  /** Null unless the server has refused the request. */
  readonly response: ApiFailure | null;

  constructor(message: string, response: ApiFailure | null = null) {
    super(message);
    this.response = response;
  }
}

function responseIn(failure: unknown): ApiFailure | null {
  return failure instanceof Refusal ? failure.response : null;
}

async function run(line: CommandLine, deps: CommandDeps): Promise<number> {
  const task = taskOf(line);
  using login = await logIn(deps.host, task.flags);
  try {
    const perform = { upload, restore, release }[task.action] ?? list;
    await perform(task, askerOf(login, deps.host), deps);
    return 0;
  } catch (failure) {
    deps.fail(printable(messageOf(failure)));
    return 1;
  }
}

function taskOf(line: CommandLine): Task {
  const { action, flags } = line;
  const [stream] =
    action === "list" || flags.has("all") ? operands(line) : operands(line, "STREAM");
  for (const name of [stream, flags.get("as")]) {
    requireUsage(
      name === undefined || assetNameForm.test(name),
      `invalid stream name ${JSON.stringify(name)}`,
    );
  }
  for (const flag of ["copy", "as", "subjects"]) {
    requireAtMostOne(flags, "all", flag);
  }
  requireAtMostOne(flags, "copy", "latest");
  requireUsage(action !== "release" || flags.has("copy"), "release needs --copy");
  integerFlag(flags, "replicas", 1, maxReplicas);
  return { action, stream: stream ?? "", flags };
}

function askerOf(login: Login, host: Host): Ask {
  const jetStream = new JetStreamClient({
    send: (request) => sendWithProbe(login, host, request),
    prefix: login.prefix,
    timeoutMillis,
    retries: { host, onSilence: "wait" },
  });
  return async (subject, body, times) => {
    const reply = await (times === "once"
      ? jetStream.requestOnce(subject, body)
      : jetStream.request(subject, body));
    if (!reply.ok) {
      throw reply.refusal.code === null
        ? new Error(reply.refusal.description)
        : new Refusal(reply.refusal.description, reply.refusal);
    }
    return new Fields(reply.value);
  };
}

async function sendWithProbe(
  { client }: Login,
  { timers }: Host,
  request: Request,
): Promise<ApiReply> {
  const unknown = Promise.withResolvers<never>();
  // A server rejects a malformed request without asking the bucket.
  const probe = async (): Promise<void> => {
    const malformed = { ...request, payload: utf8Bytes("{"), timeoutMillis: probeMillis };
    if (!(await client.request(malformed)).ok) {
      unknown.reject(new Error("no reply: the server may run a release without this command"));
    }
  };
  using _timer = timers.after(probeMillis, () => void probe());
  return await Promise.race([requestApi(client, request), unknown.promise]);
}

interface Listing {
  readonly url: string;
  readonly copies: readonly JsonObject[];
  /** The copies of the streams that were not deleted. */
  readonly byName: ReadonlyMap<string, readonly Fields[]>;
}

async function listCopies(ask: Ask): Promise<Listing> {
  const { url, copies } = await listTierCopies(ask);
  const byName = groupedByName(
    copies.filter((copy) => !new Fields(copy).boolean("deleted", false)),
  );
  return { url: printable(url), copies, byName };
}

function groupedByName(copies: readonly JsonObject[]): ReadonlyMap<string, readonly Fields[]> {
  return Map.groupBy(
    copies.map((copy) => new Fields(copy)),
    (copy) => copy.string("name", ""),
  );
}

async function list({ flags }: Task, ask: Ask, { print }: CommandOutput): Promise<void> {
  const { url, copies } = await listCopies(ask);
  if (flags.has("json")) {
    print(copies.map((copy) => `${JSON.stringify(copy)}\n`).join(""));
  } else if (copies.length === 0) {
    print(`${url} has no streams of this account\n`);
  } else {
    const head = ["STREAM", "COPY", "UPDATED", "MESSAGES", "SIZE", "LAST SEQUENCE", "LAST MESSAGE"];
    print(table([head, ...[...groupedByName(copies).values()].flat().map(rowOf)]));
  }
}

function rowOf(copy: Fields): readonly string[] {
  const time = (key: string): string => copy.string(key, "-").replace(/\.\d+Z$/, "Z");
  const identity = [copy.string("name", ""), copy.string("copy", "")];
  const error = copy.string("error", "");
  const details = [
    time("updated"),
    String(copy.number("messages", 0)),
    friendlyBytes(copy.number("remote_bytes", 0)),
    String(copy.number("last_seq", 0)),
  ];
  const states = ["superseded", "deleted"].filter((state) => copy.boolean(state, false));
  const last = [error || time("last_ts"), ...states.map((state) => `(${state})`)].join("  ");
  return [...identity, ...(error === "" ? details : []), last].map(printable);
}

/** The last cell of a row is not padded, and does not widen its column. */
function table(rows: readonly (readonly string[])[]): string {
  const widths: number[] = [];
  for (const row of rows) {
    for (const [at, cell] of row.slice(0, -1).entries()) {
      widths[at] = Math.max(widths[at] ?? 0, cell.length);
    }
  }
  const line = (row: readonly string[]): string =>
    row.map((cell, at) => cell.padEnd(widths[at] ?? 0)).join("  ");
  return rows.map((row) => `${line(row).trimEnd()}\n`).join("");
}

async function upload({ stream }: Task, ask: Ask, { print }: CommandOutput): Promise<void> {
  const reply = await ask(`STREAM.TIER.UPLOAD.${stream}`, {});
  print(`uploaded ${printable(stream)} up to sequence ${reply.number("last_seq", 0)}\n`);
}

async function restore(command: Task, ask: Ask, { print }: CommandOutput): Promise<void> {
  const { stream, flags } = command;
  if (flags.has("all")) {
    await restoreAll(command, ask, print);
  } else {
    const copies = flags.has("latest") ? (await listCopies(ask)).byName.get(stream) : undefined;
    await restoreOne(command, flags.get("copy") ?? latestOf(copies ?? []), ask, print);
  }
  print("an original copy keeps its objects in the bucket until it is released\n");
}

/**
 * A stream that fails does not stop the others, and one that is restored already is skipped, so the
 * command can be repeated.
 */
async function restoreAll({ flags }: Task, ask: Ask, print: Print): Promise<void> {
  const { byName, url, copies: all } = await listCopies(ask);
  if (byName.size === 0) {
    throw new Error(
      `${url} has no streams of this account${all.length > 0 ? ", except deleted ones" : ""}`,
    );
  }
  const failed: string[] = [];
  for (const [stream, copies] of byName) {
    try {
      await restoreMissing({ action: "restore", stream, flags }, copies, ask, print);
    } catch (failure) {
      if (!(failure instanceof Refusal)) {
        throw failure;
      }
      failed.push(stream);
      print(`${printable(`cannot restore ${stream}: ${failure.message}`)}\n`);
    }
  }
  if (failed.length > 0) {
    throw new Error(
      `${failed.length} of ${byName.size} streams are not restored: ${failed.join(", ")}`,
    );
  }
}

async function restoreMissing(
  command: Task,
  copies: readonly Fields[],
  ask: Ask,
  print: Print,
): Promise<void> {
  const { stream, flags } = command;
  if (!assetNameForm.test(stream)) {
    throw new Refusal("that is not a valid name");
  }
  const running = await ask(`STREAM.INFO.${stream}`, {}).catch((failure: unknown) => {
    if (responseIn(failure)?.code === apiErrorCode.noStream) {
      return null;
    }
    throw failure;
  });
  const candidates = copies.filter((copy) => !copy.boolean("superseded", false));
  if (candidates.length === 0) {
    print(`${printable(stream)} has only superseded copies\n`);
  } else if (running !== null) {
    const created = running.string("created", "");
    if (candidates.some((copy) => copy.string("created", "") !== created)) {
      throw new Refusal("a stream of this name was created again; delete it, or restore with --as");
    }
    print(`${printable(stream)} exists already\n`);
  } else if (candidates.length > 1 && !flags.has("latest")) {
    throw new Refusal("the bucket has several copies; restore it with --copy, or use --latest");
  } else {
    await restoreOne(command, latestOf(candidates), ask, print);
  }
}

/**
 * Returns the ID of the copy that was updated last. An unreadable copy may be that one, so it takes
 * precedence and fails the restore.
 */
function latestOf(copies: readonly Fields[]): string | undefined {
  // The server omits the trailing zeros of a time's fraction.
  const order = (copy: Fields): string => copy.string("updated", "unknown").replace("Z", "");
  const sorted = copies.toSorted((one, other) => (order(one) < order(other) ? -1 : 1));
  return sorted.at(-1)?.string("copy", "");
}

async function restoreOne(
  { stream, flags }: Task,
  copy: string | undefined,
  ask: Ask,
  print: Print,
): Promise<void> {
  const name = flags.get("as") ?? stream;
  const subject = `STREAM.TIER.RESTORE.${name}`;
  let status = await beginRestore(name, ask, {
    copy,
    from: name === stream ? undefined : stream,
    subjects: flags.get("subjects")?.split(","),
    no_consumers: flags.has("no-consumers") || undefined,
    num_replicas: Number(flags.get("replicas") ?? 0),
    no_placement: flags.has("no-placement"),
    skip_damaged: flags.has("skip-damaged"),
  });
  let reported = 0;
  while (!status.boolean("done", false)) {
    const restored = status.number("restored_objects", 0);
    if (restored > reported) {
      print(`read ${restored} of ${status.number("objects", 0)} indexes\n`);
      reported = restored;
    }
    status = await ask(subject, { restore: status.string("restore", "") });
  }
  for (const key of status.strings("skipped")) {
    print(`skipped ${printable(key)}\n`);
  }
  const state = new Fields((await ask(`STREAM.INFO.${name}`, {})).object("state") ?? {});
  const skipped = status.number("skipped_objects", 0);
  const loss = skipped === 0 ? "" : `, without ${plural(skipped, "damaged object")}`;
  const content = `${plural(status.number("consumers", 0), "consumer")}, ${plural(state.number("messages", 0), "message")} up to sequence ${state.number("last_seq", 0)}`;
  print(
    `${printable(`restored ${name} as copy ${status.string("restore", "")}: ${content}${loss}`)}\n`,
  );
  if (name !== stream) {
    await warnOfNewerMessages(stream, state.number("last_seq", 0), ask, print);
  }
  if (flags.has("subjects") && status.number("consumers", 0) > 0) {
    print("the consumers keep their filters: add the new subjects to those that need them\n");
  }
  const refusal = status.string("write_error", "");
  if (refusal !== "") {
    print(
      `the bucket is read-only: new messages stay local, and a running original may delete objects that this stream needs (${printable(refusal)})\n`,
    );
  }
}

/**
 * The request is sent once, because a second restore would run beside the first. The lookup before
 * it waits for an election that is in progress.
 */
async function beginRestore(name: string, ask: Ask, body: object): Promise<Fields> {
  await ask(`STREAM.INFO.${name}`, {}).catch(() => null);
  return await ask(`STREAM.TIER.RESTORE.${name}`, body, "once").catch((failure: unknown) => {
    const response = responseIn(failure);
    if (response?.code === apiErrorCode.subjectOverlap) {
      throw new Refusal(`${response.description}; choose others with --subjects`);
    }
    if (response !== null && isElectionError(response)) {
      const advice = "the restore may have begun; unless the stream appears, restore it again";
      throw new Refusal(`${response.description}; ${advice}`);
    }
    throw failure;
  });
}

/**
 * A running original may have messages that are not uploaded yet. The restore is complete even if
 * the original does not reply.
 */
async function warnOfNewerMessages(
  original: string,
  restoredSequence: number,
  ask: Ask,
  print: Print,
): Promise<void> {
  const info = await ask(`STREAM.INFO.${original}`, {}).catch(() => null);
  const lastSequence = new Fields(info?.object("state") ?? {}).number("last_seq", 0);
  if (lastSequence > restoredSequence) {
    print(
      `warning: ${printable(original)} is at sequence ${lastSequence}; deleting it loses the messages that the restored stream lacks (run tier upload before the restore)\n`,
    );
  }
}

async function release({ stream, flags }: Task, ask: Ask, { print }: CommandOutput): Promise<void> {
  await ask(`STREAM.TIER.RELEASE.${stream}`, {
    copy: flags.get("copy"),
    force: flags.has("force"),
  }).catch((failure: unknown) => {
    const response = responseIn(failure);
    // A mistyped ID gets the same error, so it does not confirm the release.
    throw response?.isRepeated && response.code === apiErrorCode.noStream
      ? new Refusal(`${response.description}; an earlier attempt may have released it`)
      : failure;
  });
  print("the copy is released; the server deletes it from the bucket in the background\n");
}
