// Tests the failover of a leaf node that reaches its hub through an HTTP proxy, where all its
// connections have the same remote address.

import { expect, test } from "bun:test";
import { ignoringHandlers } from "../../../src/broker/connection/connection-opener.ts";
import type { Socket, SocketHandlers } from "../../../src/ports/network.ts";
import { ConfiguredServers, ip } from "./configured-servers.ts";

const [leaf, proxyAddress] = [5, "10.0.9.1"];

class ProxiedLeaf extends ConfiguredServers {
  /** The hosts of the CONNECT requests that the proxy has received. */
  readonly requested: string[] = [];
  responseMillis = 10;

  /** Starts two hub servers, and a leaf node that has these addresses for them. */
  async begin(hosts: readonly string[]): Promise<void> {
    const { network } = this.simulation;
    network.names.set("proxy.test", [proxyAddress, "10.0.9.2"]);
    network.aliases.set("10.0.9.2", proxyAddress);
    this.#startProxy();
    for (const index of [0, 1]) {
      this.start(index, "leafnodes { port: 7422, no_advertise: true }");
    }
    const urls = hosts.map((host) => `"nats://${host}:7422"`);
    const proxy = 'proxy { url: "http://proxy.test:3128" }';
    this.start(leaf, `leafnodes { remotes: [{ urls: [${urls}], no_randomize: true, ${proxy} }] }`);
    await this.run(3000);
  }

  #startProxy(): void {
    const { network, time } = this.simulation;
    const port = network.portOf(proxyAddress);
    const relayTo = (socket: Socket): SocketHandlers => ({
      ...ignoringHandlers,
      data: (chunk) => void socket.write(chunk, 0, chunk.length),
      close: () => socket.end(),
    });
    const tunnel = (near: Socket, host: string): void => {
      const open = (far: Socket): SocketHandlers => {
        relayTo(near).data(Buffer.from("HTTP/1.1 200 OK\r\n\r\n"));
        near.redirect(relayTo(far));
        return relayTo(near);
      };
      port.dial({ host, port: 7422, timeoutMillis: 1000 }, open, () => near.end());
    };
    port.listen({ host: "0.0.0.0", port: 3128 }, (near) => ({
      ...ignoringHandlers,
      data: (request) => {
        const [, host = ""] = Buffer.from(request).toString().split(/[ :]/);
        this.requested.push(host);
        time.after(this.responseMillis, () => tunnel(near, host));
      },
    }));
  }

  /** The name of the hub server and the ID of the connection, for each link. */
  get links(): readonly string[] {
    const { dialled } = this.at(leaf).leafnodes.leafnodes;
    return [...dialled].map(({ remoteName, connection }) => `${remoteName} ${connection.cid}`);
  }
}

test("it leaves a frozen server for the other one", async () => {
  const servers = new ProxiedLeaf();
  await servers.begin([ip(0), ip(1)]);
  servers.simulation.machine(ip(0)).freeze();
  const isMoved = (): boolean => servers.links.join().startsWith("s1");
  expect(await servers.millisUntil(isMoved, 30_000)).toBeLessThan(8000);
});

test("it keeps its link to a paused server that has two addresses", async () => {
  const servers = new ProxiedLeaf();
  servers.simulation.network.aliases.set("10.0.9.3", ip(0));
  await servers.begin([ip(0), "10.0.9.3"]);
  const before = servers.links;
  const machine = servers.simulation.machine(ip(0));
  machine.freeze();
  await servers.run(12_000);
  machine.thaw();
  await servers.run(12_000);
  expect(servers.requested).toContain("10.0.9.3");
  expect(servers.links).toEqual(before);
});

test.each([
  ["succeeds", 700],
  ["times out", 1500],
])("it keeps its link if the server resumes during a dial that then %s", async (_, millis) => {
  const servers = new ProxiedLeaf();
  await servers.begin([ip(0), ip(1), ip(1).replace(/\d+$/, "99")]);
  const before = servers.links;
  servers.responseMillis = millis;
  const machine = servers.simulation.machine(ip(0));
  machine.freeze();
  await servers.millisUntil(() => servers.requested.includes(ip(1)), 30_000);
  const requests = [...servers.requested];
  machine.thaw();
  await servers.run(12_000);
  expect([servers.links, servers.requested]).toEqual([before, requests]);
});
