// Tests traces of messages that cross several servers, in every mix of Midge and nats-server. The
// trace events must not depend on which implementation sends them.

import { describe, expect, test } from "bun:test";
import { connect, headers, type NatsConnection } from "@nats-io/transport-node";
import { startLeafnodePair, untilLinked } from "../support/leafnode-pair.ts";
import { ServerMesh } from "../support/server-mesh.ts";
import { serverCommand } from "../support/server-process.ts";
import { Supercluster } from "../support/supercluster.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

const mixes: readonly string[] = hasReference ? ["mr", "rm", "mm"] : [];
const traced = { "Nats-Trace-Dest": "traces" };

interface TraceEvent {
  readonly server: { readonly name: string };
  readonly request: { readonly header: Readonly<Record<string, readonly string[]>> };
  readonly hops?: number;
  readonly events: readonly Readonly<Record<string, unknown>>[];
}

function commandOf(letter: string | undefined): readonly string[] {
  return letter === "m" ? serverCommand() : referenceCommand;
}

/** Removes the values that differ between runs. */
function told({ server, request, hops, events }: TraceEvent): object {
  const shown = events.map(({ ts, cid, ...rest }) => {
    expect([typeof ts, typeof cid]).toEqual(["string", cid === undefined ? "undefined" : "number"]);
    return rest;
  });
  const header = JSON.stringify(request.header)
    .replace(/_R_\.[\w.]+/, "_R_")
    .replace(/"rtt\\":\d+/, "rtt");
  return { name: server.name, header, hops, events: shown };
}

/** Returns the trace events of two servers for a message with these headers. */
async function tracesOf(
  [from, to]: readonly [NatsConnection, NatsConnection],
  subject: string,
  fields: Readonly<Record<string, string>>,
): Promise<readonly object[]> {
  const heard: TraceEvent[] = [];
  const watching = from.subscribe("traces", {
    callback: (_error, message) => void heard.push(message.json<TraceEvent>()),
  });
  await from.flush();
  const said = headers();
  for (const [key, value] of Object.entries(fields)) {
    said.set(key, value);
  }
  // The other server's trace events are lost until the interest in them has propagated.
  await waitUntil("both traces", async () => {
    heard.length = 0;
    from.publish(subject, "hello", { headers: said });
    await from.flush();
    await to.flush();
    await from.flush();
    return heard.length === 2;
  });
  watching.unsubscribe();
  return heard.toSorted((one, other) => (one.server.name < other.server.name ? -1 : 1)).map(told);
}

async function conversation(from: NatsConnection, to: NatsConnection): Promise<readonly object[]> {
  const got: string[] = [];
  const callback = (_error: Error | null, message: { readonly subject: string }): void => {
    got.push(message.subject);
  };
  to.subscribe("news", { callback });
  to.subscribe("news", { callback, queue: "crew" });
  await to.flush();
  const all = [await tracesOf([from, to], "news", traced)];
  // The trace can arrive before the subscriber has read the message.
  await to.flush();
  expect(got.length).toBeGreaterThan(1);
  all.push(await tracesOf([from, to], "news", { ...traced, "Nats-Trace-Only": "true" }));
  all.push(await tracesOf([from, to], "news", { ...traced, "Nats-Trace-Hop": "mine" }));
  all.push(await tracesOf([from, to], "news", { traceparent: "00-a-b-01" }));
  return all;
}

const account = `accounts {
  A {
    users: [{ user: a, password: p }], msg_trace: { dest: traces }
    imports: [{ service: { account: B, subject: far }, to: ask }]
  }
  B { users: [{ user: b, password: p }], exports: [{ service: far, allow_trace: true }] }
}
no_auth_user: a`;

/** Traces a request to a service in another account, on the other server. */
async function throughImport(from: NatsConnection, port: number): Promise<readonly object[]> {
  const service = await connect({ port, user: "b", pass: "p", ignoreClusterUpdates: true });
  try {
    service.subscribe("far", { callback: () => undefined });
    await service.flush();
    const delivered = await tracesOf([from, service], "ask", traced);
    const only = { ...traced, "Nats-Trace-Only": "true" };
    return [delivered, await tracesOf([from, service], "ask", only)];
  } finally {
    await service.close();
  }
}

async function overRoute(mix: string): Promise<readonly object[]> {
  const members = Array.from(mix, (letter) => ({ command: commandOf(letter), config: account }));
  await using mesh = await ServerMesh.start(members);
  const clients = mesh.servers.map(({ port }) =>
    connect({ port, name: "client", ignoreClusterUpdates: true }),
  );
  const [from, to] = await Promise.all(clients);
  if (from === undefined || to === undefined) {
    throw new Error("there are two servers");
  }
  try {
    return [await conversation(from, to), await throughImport(from, mesh.at(1).port)];
  } finally {
    await Promise.all([from.close(), to.close()]);
  }
}

/**
 * Returns the trace events of two servers for a response whose requester has only just subscribed.
 */
async function tracedAnswer(
  asking: NatsConnection,
  answering: NatsConnection,
): Promise<readonly object[]> {
  const heard: TraceEvent[] = [];
  asking.subscribe("traces", {
    callback: (_error, message) => void heard.push(message.json<TraceEvent>()),
  });
  const said = headers();
  said.set("Nats-Trace-Dest", "traces");
  answering.subscribe("asked", {
    callback: (_error, message) => void message.respond("yes", { headers: said }),
  });
  await answering.flush();
  await waitUntil("both traces", async () => {
    heard.length = 0;
    const inbox = `inbox.${crypto.randomUUID()}`;
    const answer = Promise.withResolvers<void>();
    asking.subscribe(inbox, { callback: () => answer.resolve() });
    asking.publish("asked", "", { reply: inbox });
    await Promise.race([answer.promise, Bun.sleep(500)]);
    await answering.flush();
    await asking.flush();
    return heard.length === 2;
  });
  const sorted = heard.toSorted((one, other) => (one.server.name < other.server.name ? -1 : 1));
  return sorted.map((one) =>
    JSON.parse(
      JSON.stringify(told(one)).replaceAll(/(?:_GR_\.\w+\.\w+\.)?inbox\.[\w-]+/g, (found) =>
        found.startsWith("_GR_") ? "_GR_ inbox" : "inbox",
      ),
    ),
  );
}

async function overGateway(mix: string): Promise<readonly object[]> {
  const regions = Array.from(mix, (letter, index) => {
    return { name: `c${index}`, commands: [commandOf(letter)], config: account };
  });
  await using all = await Supercluster.start(regions);
  const from = await connect({ port: all.at("c0").port, ignoreClusterUpdates: true });
  const to = await connect({ port: all.at("c1").port, ignoreClusterUpdates: true });
  try {
    await untilLinked(from, to);
    return [await conversation(from, to), await tracedAnswer(from, to)];
  } finally {
    await Promise.all([from.close(), to.close()]);
  }
}

async function overLeafnode(mix: string, isFromHub: boolean): Promise<readonly object[]> {
  await using pair = await startLeafnodePair({
    hubCommand: commandOf(mix[0]),
    leafCommand: commandOf(mix[1]),
    hubConfig: account,
    leafConfig: account,
    login: "a:p",
    remote: "account: A",
  });
  const { atHub, atLeaf } = pair;
  return isFromHub ? await conversation(atHub, atLeaf) : await conversation(atLeaf, atHub);
}

describe.skipIf(!hasReference)(`traces across several servers match nats-server${skipNote}`, () => {
  test("over a route", async () => {
    const expected = await overRoute("rr");
    for (const mix of mixes) {
      expect([mix, await overRoute(mix)]).toEqual([mix, expected]);
    }
  });

  test("over a gateway", async () => {
    const expected = await overGateway("rr");
    for (const mix of mixes) {
      expect([mix, await overGateway(mix)]).toEqual([mix, expected]);
    }
  });

  test.each([
    ["from the hub", true],
    ["from the leaf node", false],
  ])("%s", async (_name, isFromHub) => {
    const expected = await overLeafnode("rr", isFromHub);
    for (const mix of mixes) {
      expect([mix, await overLeafnode(mix, isFromHub)]).toEqual([mix, expected]);
    }
  });
});
