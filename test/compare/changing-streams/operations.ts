// Implements the operations of a plan. Each returns what it has observed, in a form that must be
// equal on all servers.

import { createInbox, type Msg } from "@nats-io/transport-node";
import { waitUntil } from "../../support/wait-until.ts";
import { type Deployment, patienceMillis, retried } from "./deployment.ts";
import {
  keyOf,
  largeMessages,
  messageOf,
  type OperationName,
  oldMessages,
  type Plan,
} from "./plan.ts";

export interface Context {
  readonly on: Deployment;
  readonly plan: Plan;
  readonly variant: number;
  /** False if a failure or the publishes of the change would make the result of a publish vary. */
  readonly mayPublish: boolean;
  /**
   * Causes the step's failure, if it has one, and resolves when the servers have recovered. Later
   * calls only wait for that.
   */
  readonly fail: () => Promise<void>;
}

export interface Operation {
  /**
   * A search must end while the stream is still changing. It runs at the same time as the failure.
   */
  readonly isSearch: boolean;
  readonly run: (context: Context) => Promise<unknown>;
}

const maxRead = 2000;
const ageMillis = 4000;
const maxLateMillis = 5000;

async function pull(
  on: Deployment,
  consumer: string,
  batch: number,
  millis: number,
): Promise<Msg[]> {
  const reply = createInbox();
  const received: Msg[] = [];
  const { promise, resolve, reject } = Promise.withResolvers<Msg[]>();
  const timer = setTimeout(
    () => reject(new Error(`${received.length} of ${batch} were delivered`)),
    millis,
  );
  const subscription = on.client.subscribe(reply, {
    callback: (_, message) => {
      if (!message.reply) {
        reject(new Error(`a pull ended with status ${message.headers?.code}`));
      } else if (received.push(message) === batch) {
        resolve(received);
      }
    },
  });
  on.client.publish(`$JS.API.CONSUMER.MSG.NEXT.S.${consumer}`, JSON.stringify({ batch }), {
    reply,
  });
  try {
    return await promise;
  } finally {
    clearTimeout(timer);
    subscription.unsubscribe();
  }
}

function digestOf(messages: readonly Msg[]): string {
  const lines = messages.map(
    (one) => `${one.reply?.split(".").at(-4)} ${one.subject} ${one.string().trim()}`,
  );
  return `${lines.length} from "${lines[0]}", checksum ${Bun.hash.crc32(lines.join())}`;
}

export async function createConsumer(
  on: Deployment,
  name: string,
  config: object,
): Promise<number> {
  const request = {
    stream_name: "S",
    config: { durable_name: name, ack_policy: "none", ...config },
  };
  return (await on.api(`CONSUMER.CREATE.S.${name}`, request)).num_pending;
}

/** Reads the first messages of a new consumer, and starts again if a failure interrupts that. */
export function contents(on: Deployment, config: object): Promise<unknown> {
  return retried(async () => {
    await on.api("CONSUMER.DELETE.S.reader", undefined, 404);
    const pending = await createConsumer(on, "reader", config);
    const messages =
      pending === 0 ? [] : await pull(on, "reader", Math.min(pending, maxRead), on.timeoutMillis);
    return { pending, messages: digestOf(messages) };
  });
}

/**
 * Reads a message that was stored before the consumer was created. In a large stream, it also reads
 * some that arrive afterwards.
 */
async function rareConsumer({ on, plan, variant, mayPublish }: Context): Promise<unknown> {
  const seen = [await contents(on, { filter_subject: "s.*.lost" })];
  for (const round of mayPublish && plan.messages >= largeMessages ? [1, 2, 3, 4, 5, 6] : []) {
    await on.api("CONSUMER.DELETE.S.reader");
    await createConsumer(on, "reader", { filter_subject: `s.*.new${variant}-${round}` });
    await on.request({ subject: `s.7.new${variant}-${round}` });
    seen.push(digestOf(await pull(on, "reader", 1, patienceMillis)));
  }
  return seen.length === 1 ? seen[0] : seen;
}

async function rareSource({ on, plan }: Context): Promise<unknown> {
  const sources = [{ name: "S", filter_subject: "s.*.lost" }];
  await on.api("STREAM.CREATE.SIDE", { name: "SIDE", sources, num_replicas: plan.replicas });
  const copied = async (): Promise<unknown> =>
    (await on.api("STREAM.INFO.SIDE", { subjects_filter: ">" })).state.subjects;
  return waitUntil("the sourced message", copied, patienceMillis, 100);
}

async function watch({ on, plan, variant }: Context): Promise<unknown> {
  const config = { deliver_policy: "last_per_subject" };
  // nats-server stops delivering to a watch whose next key has been removed, so one that includes
  // the old keys is only started.
  return variant % 3 === 0
    ? contents(on, { ...config, filter_subject: "s.*.a" })
    : (await createConsumer(on, "reader", { ...config, filter_subject: "s.>" })) >= plan.keys;
}

/** Returns the distinct backlogs that /jsz shows for a consumer whose filter matches nothing. */
async function idleBacklog({ on, fail }: Context): Promise<unknown> {
  const shown = new Set([await createConsumer(on, "reader", { filter_subject: "s.*.never" })]);
  await fail();
  for (let left = 10; left > 0; left--) {
    await Bun.sleep(100);
    for (const server of on.servers) {
      const page = JSON.stringify(await server.page("/jsz?consumers=true"));
      shown.add(Number(/"name":"reader".*?"num_pending":(\d+)/.exec(page)?.[1] ?? 0));
    }
  }
  return [...shown];
}

async function ackAll({ on, plan, variant }: Context): Promise<unknown> {
  const batch = 2000 + variant;
  let last: Msg[] = [];
  for (let left = Math.floor(plan.messages / 4 / batch); left > 0; left--) {
    last = await pull(on, "loader", batch, patienceMillis);
    await on.client.request(last.at(-1)?.reply ?? "", "", { timeout: patienceMillis });
  }
  const seq = Number(last.at(-1)?.reply?.split(".").at(-4));
  const isRemoved = async (): Promise<boolean> =>
    (await on.api("STREAM.MSG.GET.S", { seq }, 404)).error !== undefined;
  if (plan.retention === "interest") {
    await waitUntil("the removal of acknowledged messages", isRemoved, patienceMillis, 100);
  }
  return { last: digestOf(last), pending: (await on.api("CONSUMER.INFO.S.loader")).num_pending };
}

async function purge({ on, plan, variant, fail }: Context): Promise<unknown> {
  const requests = [
    { filter: "s.*.b" },
    { filter: "s.*.b", seq: plan.messages / 2 },
    { filter: `s.${keyOf(variant % plan.keys)}.a`, keep: 1 },
  ];
  await Promise.all([on.api("STREAM.PURGE.S", requests[variant % requests.length]), fail()]);
  return contents(on, { filter_subject: "s.*.b" });
}

async function counts({ on, plan, variant }: Context): Promise<unknown> {
  const { state } = await on.api("STREAM.INFO.S", {
    subjects_filter: `s.${keyOf(variant % plan.keys)}.*`,
  });
  const start = plan.steps.length * oldMessages + (plan.messages / 1000) * variant;
  const config = {
    filter_subjects: ["s.*.b", "s.*.lost"],
    deliver_policy: "by_start_sequence",
    opt_start_seq: start,
  };
  return [Object.entries(state.subjects ?? {}).sort(), await contents(on, config)];
}

/** Repeats the IDs of stored, acknowledged and unwanted messages. */
export async function duplicates({ on, plan }: Pick<Context, "on" | "plan">): Promise<unknown> {
  const replies: string[] = [];
  for (const at of [0, 1000, 10_000, 11_000, plan.messages - 10_000, plan.messages - 1000]) {
    const { seq, duplicate } = await on.request(messageOf(plan, at));
    replies.push(duplicate === true ? `duplicate of ${seq}` : "accepted again");
  }
  return replies;
}

/**
 * Compares the time at which messages disappear with their timestamps. The time without a leader
 * does not count as lateness.
 */
async function expiry({ on, plan, variant, fail }: Context): Promise<unknown> {
  const hasTtl = variant % 2 === 0;
  const age = hasTtl ? { allow_msg_ttl: true } : { max_age: ageMillis * 1e6 };
  await on.api("STREAM.CREATE.SIDE", {
    name: "SIDE",
    storage: plan.storage,
    num_replicas: plan.replicas,
    ...age,
  });
  await on.api("STREAM.INFO.SIDE");
  const headers = hasTtl ? `Nats-TTL: ${ageMillis / 1000}\r\n` : "";
  await on.pour(6000, () => ({ subject: "SIDE", headers }));
  const dueMillis = Date.parse((await on.api("STREAM.INFO.SIDE")).state.last_ts) + ageMillis;
  await fail();
  // Lateness is counted in polls, which a busy machine delays as it does the server.
  for (
    let lateMillis = 0;
    lateMillis < maxLateMillis;
    lateMillis += Date.now() > dueMillis ? 200 : 0
  ) {
    if ((await on.api("STREAM.INFO.SIDE")).state.messages === 0) {
      return Date.now() < dueMillis ? "early" : "on time";
    }
    await Bun.sleep(200);
  }
  return "late";
}

export const operations: Readonly<Record<OperationName, Operation>> = {
  "rare consumer": { isSearch: true, run: rareConsumer },
  "rare source": { isSearch: true, run: rareSource },
  watch: { isSearch: true, run: watch },
  counts: { isSearch: true, run: counts },
  duplicates: { isSearch: true, run: duplicates },
  "idle backlog": { isSearch: false, run: idleBacklog },
  "ack all": { isSearch: false, run: ackAll },
  purge: { isSearch: false, run: purge },
  expiry: { isSearch: false, run: expiry },
};
