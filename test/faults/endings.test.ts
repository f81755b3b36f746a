// Runs a sample of the matrix of endings, and tests slow event streams, and devices that leave and
// return with their client ID. `bun run test:endings` runs the whole matrix.

import { expect, test } from "bun:test";
import { required } from "../../src/base/assert.ts";
import { maxQuickTakeovers } from "../../src/mqtt/session/mqtt-account.ts";
import { patienceMillis } from "../endings/line.ts";
import { matrix } from "../endings/matrix.ts";
import { faultsOf, untilReceived } from "../endings/oracle.ts";
import type { Login, Peer } from "../endings/peer.ts";
import { at, Site } from "../endings/site.ts";
import { clientPort, openPeer, type Profile, type Transport } from "../endings/transports.ts";
import { authCallout, largeBytes } from "../endings/waiting-states.ts";
import { waitUntil } from "../support/wait-until.ts";

/** Every ending, profile and waiting state occurs at least once. */
const sample = [
  "peers, TLS, standalone, turn budget",
  "peers, TLS, standalone, bcrypt",
  "peers, TLS, cluster, stream backlog",
  "peers, plain, standalone, full receiver",
  "peers, plain, embedded standalone, account lookup",
  "peers, TLS first, standalone, auth callout",
  "SIGTERM, TLS, standalone, full receiver",
  "SIGTERM, plain, standalone, rate limit",
  "SIGTERM, plain, cluster, nothing",
  "SIGTERM, TLS, leaf node over WebSocket, thin line",
  "SIGTERM, plain, leaf node, thin line, both directions",
  "SIGTERM, plain, hub, thin line, both directions",
  "SIGTERM, TLS, cluster, both directions",
  "lame duck mode, plain, standalone, both directions",
  "lame duck mode, PROXY, cluster, full receiver",
  "stop(), plain, embedded standalone, bcrypt",
];

test.each(sample)("an ending keeps its guarantees: %s", async (name) => {
  const cell = matrix.find((one) => one.name === name);
  expect(await required(cell, "the cell").run()).toEqual([]);
});

const http: Transport = { name: "http", protocol: "HTTP", listener: "http" };
/** At 500 KB/s, a third of the system's send buffer takes longer than a stopping server waits. */
const eventBytesPerMilli = 500;

async function stopWithEventStream(profile: Profile, owned: AsyncDisposableStack) {
  const site = owned.use(
    new Site("a", { profile, isEmbedded: false, hasJetStream: true, config: "" }),
  );
  await site.start();
  const receiver = await openPeer(site, http, "receiver");
  const publisher = await openPeer(site, clientPort, "publisher");
  owned.use(receiver.line);
  owned.use(publisher.line);
  await receiver.subscribe("data");
  receiver.line.pause();
  const count = 400;
  publisher.line.send(publisher.greeting({}) + publisher.burst("data", count, largeBytes));
  await publisher.flush();
  return { site, receiver, count, exited: site.end("SIGTERM") };
}

test.concurrent.each(["plain", "TLS"] as const)(
  "a stopping server sends a slow event stream its backlog: %s",
  async (profile) => {
    await using owned = new AsyncDisposableStack();
    const { site, receiver, count, exited } = await stopWithEventStream(profile, owned);
    receiver.line.readSlowly((bytes) => bytes / eventBytesPerMilli);
    expect(await exited).toBe(0);
    receiver.line.readSlowly(() => 0);
    const expected = [{ receiver, subject: "data", count }];
    await untilReceived(expected);
    expect([...faultsOf(expected), ...site.losses()]).toEqual([]);
  },
);

test("a stopping server gives up on an event stream that is not read, and logs the loss", async () => {
  await using owned = new AsyncDisposableStack();
  const { site, exited } = await stopWithEventStream("plain", owned);
  expect(await exited).toBe(0);
  expect(site.losses()).toEqual([expect.stringContaining("has read nothing for 2s")]);
});

test("an event stream that is not read over TLS gets everything, or is named in the log", async () => {
  await using owned = new AsyncDisposableStack();
  const site = owned.use(
    new Site("a", { profile: "TLS", isEmbedded: false, hasJetStream: true, config: "" }),
  );
  await site.start();
  const publisher = await openPeer(site, clientPort, "publisher");
  owned.use(publisher.line).send(publisher.greeting({}));
  const publish = (count: number): Promise<void> => {
    publisher.line.send(publisher.burst("data", count, 2 * largeBytes));
    return publisher.flush();
  };
  // The backlogs surround the 4 MB that Linux buffers, so some end in the TLS layer.
  const counts = Array.from({ length: 24 }, (_, index) => 108 - index);
  const receivers: Peer[] = [];
  for (const count of counts) {
    const receiver = await openPeer(site, http, `${count}`);
    await receiver.subscribe("data");
    owned.use(receiver.line).pause();
    receivers.push(receiver);
    await publish(count === counts.at(-1) ? count : 1);
  }
  const { connections } = (await site.page("/connz")) as { connections: { cid: number }[] };
  expect(await site.end("SIGTERM")).toBe(0);
  const isReported = (index: number): boolean =>
    site.losses().some((line) => line.startsWith(`id:${connections[index + 1]?.cid} `));
  const unreported = receivers.filter((_, index) => !isReported(index));
  for (const { line } of unreported) {
    line.resume();
  }
  await waitUntil("the ends", () => unreported.every(({ line }) => line.isClosed), patienceMillis);
  expect(unreported.map(({ received }) => `${received.get("data")?.length}`)).toEqual(
    unreported.map(({ name }) => name),
  );
});

const mqtt: Transport = { name: "mqtt", protocol: "MQTT", listener: "mqtt" };
const [hashed, plain] = [
  { user: "hashed", pass: "secret" },
  { user: "plain", pass: "secret" },
];

async function deviceSite(owned: AsyncDisposableStack, more = "") {
  const hash = await Bun.password.hash(hashed.pass, { algorithm: "bcrypt", cost: 10 });
  const users = `{ user: hashed, password: "${hash}" }, { user: plain, password: secret }`;
  const config = `authorization { timeout: 30, users: [${users}] }\n${more}`;
  const site = owned.use(
    new Site("a", { profile: "TLS", isEmbedded: false, hasJetStream: true, config }),
  );
  await site.start();
  const open = async (name: string, transport: Transport, login?: Login): Promise<Peer> => {
    const peer = await openPeer(site, transport, name);
    owned.use(peer.line);
    if (login !== undefined) {
      peer.line.send(peer.greeting(login));
      await peer.flush();
    }
    return peer;
  };
  const receiver = await open("receiver", clientPort, plain);
  await receiver.subscribe("data");
  return { site, open, receiver };
}

test("a device that returns again and again during its login is accepted, and keeps its order", async () => {
  await using owned = new AsyncDisposableStack();
  const { open, receiver } = await deviceSite(owned);
  const count = 2 * maxQuickTakeovers;
  for (let number = 0; number < count; number++) {
    const device = await open("device", mqtt);
    device.line.send(device.greeting(hashed) + device.publication("data", `${number}`));
    device.end("DISCONNECT");
  }
  const last = await open("device", mqtt, hashed);
  last.line.send(last.publication("data", `${count}`));
  const expected = [{ receiver, subject: "data", count: count + 1 }];
  await untilReceived(expected);
  expect(faultsOf(expected)).toEqual([]);
});

test("a device that has left does not displace its next connection, which was admitted first", async () => {
  await using owned = new AsyncDisposableStack();
  const { site, open, receiver } = await deviceSite(owned);
  const [former, next] = [await open("device", mqtt), await open("device", mqtt)];
  site.freeze();
  former.line.send(former.greeting(hashed) + former.burst("data", 5, 1));
  former.end("DISCONNECT");
  next.line.send(next.greeting(plain));
  site.thaw();
  const expected = [{ receiver, subject: "data", count: 5 }];
  await untilReceived(expected);
  await next.flush();
  expect(faultsOf(expected)).toEqual([]);
});

test.each([
  ["is admitted", "secret", true, [0, 1]],
  ["is refused", "wrong", true, [1]],
  ["gets no response", "secret", false, [1]],
])(
  "a device that an auth callout admits waits while its earlier connection %s",
  async (_name, pass, isAnswered, numbers) => {
    await using owned = new AsyncDisposableStack();
    const earlier = Promise.withResolvers<void>();
    let requests = 0;
    const callout = authCallout(() => (requests++ === 0 ? earlier.promise : Promise.resolve()));
    const { config, observer, publisher } = callout;
    // After a response, the wait must end because of it, and not at its time limit.
    const limit = isAnswered ? 'js_api_timeout: "60s"' : "";
    const site = owned.use(
      new Site("a", { profile: "TLS", isEmbedded: false, hasJetStream: true, config, mqtt: limit }),
    );
    await site.start();
    const open = async (name: string, transport: Transport, login: Login): Promise<Peer> => {
      const peer = await openPeer(site, transport, name);
      owned.use(peer.line).send(peer.greeting(login));
      return peer;
    };
    await callout.serve?.(() => open("service", clientPort, observer));
    const receiver = await open("receiver", clientPort, observer);
    await receiver.subscribe("data");
    for (const [number, login] of [{ ...publisher, pass }, publisher].entries()) {
      const device = await open("device", mqtt, login);
      device.line.send(device.publication("data", `${number}`));
      device.end("DISCONNECT");
      await waitUntil("the callout request", () => requests > number);
    }
    const connections = (): Promise<unknown> => site.page("/connz?auth=1&state=all");
    await waitUntil("the later login", async () =>
      JSON.stringify(await connections()).includes('"publisher"'),
    );
    if (isAnswered) {
      earlier.resolve();
    }
    await untilReceived([{ receiver, subject: "data", count: numbers.length }]);
    expect(receiver.received.get("data")).toEqual(numbers);
  },
);

test("a device that resets its connection while it waits for storage does not stay", async () => {
  await using owned = new AsyncDisposableStack();
  const site = owned.use(
    new Site("a", {
      profile: "plain",
      isEmbedded: false,
      hasJetStream: false,
      config: "",
      mqtt: 'js_domain: hub, js_api_timeout: "600s"',
      links: (ports) => `leafnodes { ${at(ports.leaf)} }`,
    }),
  );
  await site.start();
  const isListed = async (): Promise<boolean> =>
    JSON.stringify(await site.page("/connz")).includes('"mqtt_client":"device"');
  const device = await openPeer(site, mqtt, "device");
  owned.use(device.line).send(device.greeting({}));
  await waitUntil("the login", isListed);
  device.line[Symbol.dispose]();
  await waitUntil("the close", async () => !(await isListed()));
  expect(await site.page("/connz?state=closed")).toMatchObject({
    connections: expect.arrayContaining([
      expect.objectContaining({ mqtt_client: "device", out_bytes: 0 }),
    ]),
  });
});

test("a device that returns while a full receiver delays its earlier messages does not overtake them", async () => {
  await using owned = new AsyncDisposableStack();
  const { site, open, receiver } = await deviceSite(owned, "max_pending: 16MB");
  const [former, next] = [await open("device", mqtt, plain), await open("device", mqtt)];
  const send = (from: number, to: number): void => {
    for (let number = from; number < to; number++) {
      former.line.send(former.publication("data", `${number}`.padEnd(16_000)));
    }
  };
  receiver.line.pause();
  let count = 0;
  // From 12 MiB on, the server lets a publisher add about 5 MB in a second.
  while (
    !/"pending_bytes":1[3-6]\d{6}/.test(JSON.stringify(await site.page("/connz"))) &&
    count < 2000
  ) {
    send(count, count + 16);
    count += 16;
    await former.flush();
  }
  send(count, count + 120);
  former.end("DISCONNECT");
  next.line.send(next.greeting(plain) + next.publication("data", `${count + 120}`));
  await next.flush();
  receiver.line.resume();
  const expected = [{ receiver, subject: "data", count: count + 121 }];
  await untilReceived(expected);
  expect(faultsOf(expected)).toEqual([]);
});
