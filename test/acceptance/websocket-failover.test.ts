// Tests the failover of a leaf node that reaches its hub over WebSocket, which is not simulated.

import { expect, test } from "bun:test";
import { connect, createServer, type Socket } from "node:net";
import { freePorts } from "../support/held-ports.ts";
import { ServerProcess } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

const waitMillis = 30_000;

test.skipIf(process.platform === "win32")(
  "a leaf node keeps its link if the hub resumes during a dial, and leaves a hub that stays frozen",
  async () => {
    const startHub = (): Promise<ServerProcess> =>
      ServerProcess.start({
        config: `leafnodes { listen: "127.0.0.1:-1", no_advertise: true }
          websocket { listen: "127.0.0.1:-1", no_tls: true }`,
        monitoring: true,
      });
    const hasLeaf = async (hub: ServerProcess) => (await hub.page("/varz"))["leafnodes"] === 1;
    await using first = await startHub();
    await using second = await startHub();

    // The first connection to the second hub is delayed until the test forwards it.
    const forward = (near: Socket): void => {
      const far = connect(Number(new URL(second.websocketUrl).port), "127.0.0.1");
      near.pipe(far.on("error", () => near.destroy())).pipe(near);
    };
    const delayed = Promise.withResolvers<Socket>();
    let accept = delayed.resolve as (near: Socket) => void;
    const [port] = freePorts(1);
    const relay = createServer((near) => accept(near.on("error", () => near.destroy())));
    relay.listen(port, "127.0.0.1");
    using _relay = { [Symbol.dispose]: () => void relay.close() };

    await using leaf = await ServerProcess.start({
      config: `leafnodes { remotes: [{
        urls: ["${first.websocketUrl}", "ws://127.0.0.1:${port}"]
        no_randomize: true, first_info_timeout: "30s"
      }] }`,
      monitoring: true,
    });
    const hasLogged = (text: string) => (): boolean => leaf.log().includes(text);
    const isReplaced = hasLogged("Replacing the link");
    await waitUntil("the link", () => hasLeaf(first), waitMillis);
    // The hub counts the link before the leaf node has its reply.
    await waitUntil("the end of the handshake", () => hasLeaf(leaf), waitMillis);
    using _thaw = { [Symbol.dispose]: () => first.signal("SIGCONT") };

    first.signal("SIGSTOP");
    const cancelled = await delayed.promise;
    first.signal("SIGCONT");
    await waitUntil("the recovery", hasLogged("is answering again"), waitMillis);
    accept = forward;
    forward(cancelled);
    await waitUntil("the end of the dial", () => cancelled.destroyed || isReplaced(), waitMillis);
    expect([isReplaced(), await hasLeaf(first)]).toEqual([false, true]);

    first.signal("SIGSTOP");
    await waitUntil("the failover", () => hasLeaf(second), waitMillis);
  },
  4 * waitMillis,
);
