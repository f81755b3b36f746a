// Tests the requester information that services receive across a leaf node link, in every mix of
// Midge and nats-server.

import { describe, expect, test } from "bun:test";
import { connect, headers, type NatsConnection } from "@nats-io/transport-node";
import { leafnodePortOf, type PairOptions, untilLinked } from "../support/leafnode-pair.ts";
import { ServerProcess } from "../support/server-process.ts";
import { hasReference, skipNote } from "./both-servers.ts";
import { mixes } from "./leafnode-mixes.ts";

const header = "Nats-Request-Info";
const maxAttempts = 200;

/** B imports a service from A, and A imports one from C. */
const accounts = (side: string): string => `accounts {
  ${side}A { users: [{ user: a, password: p }], exports: [{ service: near }]
    imports: [{ service: { account: ${side}C, subject: far }, share: true }] }
  ${side}B { users: [{ user: b, password: p }], imports: [{ service: { account: ${side}A, subject: near } }] }
  ${side}C { users: [{ user: c, password: p }], exports: [{ service: far }] }
}`;

async function startPair({ hubCommand, leafCommand }: PairOptions): Promise<
  AsyncDisposable & {
    open: (side: "hub" | "leaf", user: string) => Promise<NatsConnection>;
  }
> {
  await using starting = new AsyncDisposableStack();
  const hub = starting.use(
    await ServerProcess.start({
      config: `server_name: hub\n${accounts("H")}\nleafnodes { listen: "127.0.0.1:-1" }`,
      ...(hubCommand && { command: hubCommand }),
    }),
  );
  const port = await leafnodePortOf(hub);
  const remotes = ["a", "b"].map(
    (user) => `{ url: "nats-leaf://${user}:p@127.0.0.1:${port}", account: L${user.toUpperCase()} }`,
  );
  const leaf = starting.use(
    await ServerProcess.start({
      config: `server_name: leaf\n${accounts("L")}\nleafnodes { remotes: [${remotes.join()}] }`,
      ...(leafCommand && { command: leafCommand }),
    }),
  );
  const clients: NatsConnection[] = [];
  starting.defer(async () => {
    await Promise.all(clients.map((client) => client.close()));
  });
  const open = async (side: "hub" | "leaf", user: string): Promise<NatsConnection> => {
    const { url } = side === "hub" ? hub : leaf;
    const opened = await connect({ servers: url, user, pass: "p" });
    clients.push(opened);
    return opened;
  };
  for (const user of ["a", "b"]) {
    await untilLinked(await open("hub", user), await open("leaf", user));
  }
  const resources = starting.move();
  return { open, [Symbol.asyncDispose]: () => resources.disposeAsync() };
}

/** Returns the first requester information received, unless it names the account `passed`. */
async function heardBy(
  service: NatsConnection,
  asker: NatsConnection,
  subject: string,
  passed = "",
): Promise<unknown> {
  const heard = Promise.withResolvers<unknown>();
  service.subscribe(subject, {
    callback: (_error, message) => {
      const told = JSON.parse(message.headers?.get(header) ?? "{}");
      if (told.acc !== passed) {
        heard.resolve(told);
      }
    },
  });
  await service.flush();
  const forged = headers();
  forged.set(header, '{"acc":"EVIL","user":"root"}');
  let attempts = 0;
  const asking = setInterval(() => {
    attempts += 1;
    if (attempts > maxAttempts || asker.isClosed()) {
      heard.reject(new Error(`no request on ${subject} reached the service`));
      return;
    }
    asker.publish(subject, "", { reply: "nowhere", headers: forged });
  }, 50);
  try {
    return await heard.promise;
  } finally {
    clearInterval(asking);
  }
}

describe.each(hasReference ? mixes : mixes.slice(0, 1))(`%s${skipNote}`, (_name, mix) => {
  test("a service sees the local name of the requester's account, never the one that the remote claims", async () => {
    await using pair = await startPair(mix);
    const [service, asker] = [await pair.open("hub", "a"), await pair.open("leaf", "b")];
    if (mix.hubCommand === mix.leafCommand) {
      // Two Midge servers apply the import only on the requester's side, so the request crosses the
      // link of A alone.
      expect(await heardBy(service, asker, "near")).toMatchObject({ acc: "HA" });
      const named: unknown[] = [];
      service.subscribe("near", {
        callback: (_error, message) => {
          if (message.string() === "counted") {
            named.push(JSON.parse(message.headers?.get(header) ?? "{}").acc);
          }
        },
      });
      await service.flush();
      asker.publish("near", "counted", { reply: "nowhere" });
      // A round trip over each link follows any copy of the request.
      await untilLinked(await pair.open("hub", "b"), asker);
      await untilLinked(service, await pair.open("leaf", "a"));
      expect(named).toEqual(["HA"]);
    } else {
      // With nats-server the request crosses the links of both accounts, and each names its own.
      expect(await heardBy(service, asker, "near", "HA")).toMatchObject({ acc: "HB" });
    }
    const far = await heardBy(await pair.open("hub", "c"), await pair.open("leaf", "a"), "far");
    expect(far).toMatchObject({ acc: "HA", user: "a", server: "leaf", kind: "Leafnode" });
    const below = await heardBy(await pair.open("leaf", "c"), await pair.open("hub", "a"), "far");
    expect(below).toMatchObject({ acc: "LA", server: "hub", kind: "Leafnode" });
  });
});
