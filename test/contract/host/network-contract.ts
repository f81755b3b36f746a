// Defines the tests that every network implementation must pass, including the simulated one.

import { afterEach, describe, expect, test } from "bun:test";
import { NetworkError } from "../../../src/base/server-error.ts";
import type { Listener, Network, Socket, SocketHandlers } from "../../../src/ports/network.ts";
import { lacks } from "../../support/system-features.ts";
import { Recorder, TestClient } from "./test-client.ts";

interface Joined {
  readonly listener: Listener;
  readonly server: Recorder;
  readonly client: TestClient;
}

/** Resolves when the client is connected, and rejects with the connection error. */
function dial(network: Network, port: number, client: TestClient): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const open = (socket: Socket): SocketHandlers => {
    resolve();
    return client.opened(socket);
  };
  network.dial({ host: "127.0.0.1", port, timeoutMillis: 10_000 }, open, reject);
  return promise;
}

export function networkContract(name: string, make: () => Network): void {
  describe(name, () => {
    const listeners: Listener[] = [];

    afterEach(() => {
      for (const listener of listeners.splice(0)) {
        listener.stop();
      }
    });

    async function join(onAccept?: (socket: Socket) => void): Promise<Joined> {
      const network = make();
      const server = new Recorder();
      const listener = network.listen({ host: "127.0.0.1", port: 0 }, (socket) => {
        onAccept?.(socket);
        return server.opened(socket);
      });
      listeners.push(listener);
      const client = new TestClient();
      await dial(network, listener.port, client);
      await server.until(() => {
        try {
          return server.socket !== null;
        } catch {
          return false;
        }
      });
      return { listener, server, client };
    }

    const large = "0123456789abcdef".repeat(1024 * 1024);

    test("a listener on port 0 gets a port and keeps the host that was asked for", async () => {
      const { listener } = await join();
      expect(listener.port).toBeGreaterThan(0);
      expect(listener.host).toBe("127.0.0.1");
    });

    test("a port that is taken is refused with a code", async () => {
      const network = make();
      const answer = () => new Recorder();
      const first = network.listen({ host: "127.0.0.1", port: 0 }, answer);
      listeners.push(first);
      let failure: unknown;
      try {
        listeners.push(network.listen({ host: "127.0.0.1", port: first.port }, answer));
      } catch (thrown) {
        failure = thrown;
      }
      expect(failure).toBeInstanceOf(NetworkError);
      expect((failure as NetworkError).code).toBe("EADDRINUSE");
      expect((failure as NetworkError).message).toBe(
        `listen tcp 127.0.0.1:${first.port}: bind: address already in use`,
      );
    });

    test("bytes arrive in order in both directions", async () => {
      const { server, client } = await join();
      client.send("to the server");
      server.send("to the client");
      await server.until(() => server.received() === "to the server");
      await client.until(() => client.received() === "to the client");
    });

    test("a write takes only the range it was given", async () => {
      const { server, client } = await join();
      expect(server.socket.write(Buffer.from("<inside>"), 1, 6)).toBe(6);
      await client.until(() => client.receivedBytes === 6);
      expect(client.received()).toBe("inside");
    });

    test("a chunk may be kept while later ones arrive", async () => {
      const { server, client } = await join();
      client.send("first");
      await server.until(() => server.receivedBytes === 5);
      client.send("later");
      await server.until(() => server.receivedBytes === 10);
      expect(server.received()).toBe("firstlater");
    });

    test("a writer is notified of free space after a short write, and no byte is lost", async () => {
      const { server, client } = await join();
      client.socket.pause();
      server.send(large);
      expect(server.hasUnsent).toBe(true);
      const drainsBefore = server.drains;
      client.socket.resume();
      await client.until(() => client.receivedBytes === large.length);
      expect(server.drains).toBeGreaterThan(drainsBefore);
      expect(client.received() === large).toBe(true);
    });

    test("a paused socket gives nothing until it is resumed, then all in order", async () => {
      const { server, client } = await join();
      server.socket.pause();
      client.send("one ");
      client.send("two ");
      // After a round trip on another connection, any data for the first one would have arrived.
      const other = await join();
      other.client.send("x");
      await other.server.until(() => other.server.receivedBytes === 1);
      expect(server.receivedBytes).toBe(0);
      server.socket.resume();
      client.send("three");
      await server.until(() => server.receivedBytes === 13);
      expect(server.received()).toBe("one two three");
    });

    test("after a redirection, events go only to the new handlers", async () => {
      const { server, client } = await join();
      client.send("one");
      await server.until(() => server.receivedBytes === 3);
      const { socket } = server;
      const other = new Recorder();
      other.opened(socket);
      socket.redirect(other);
      client.send("two");
      await other.until(() => other.receivedBytes === 3);
      client.socket.end();
      await other.until(() => other.closes > 0);
      expect([server.received(), server.closes, other.received()]).toEqual(["one", 0, "two"]);
    });

    test("all that was written before an end arrives, and each side closes once", async () => {
      const { server, client } = await join();
      server.send("farewell");
      server.socket.end();
      await client.until(() => client.closes > 0);
      await server.until(() => server.closes > 0);
      expect(client.received()).toBe("farewell");
      server.socket.end();
      server.socket.terminate();
      expect([client.closes, server.closes]).toEqual([1, 1]);
    });

    test("a shutdown sends the written data and still receives", async () => {
      const { server, client } = await join();
      server.send("last words");
      server.socket.shutdown();
      client.send("answer");
      await server.until(() => server.closes > 0);
      expect(server.received()).toBe("answer");
      await client.until(() => client.closes > 0);
      expect(client.received()).toBe("last words");
      expect([client.closes, server.closes]).toEqual([1, 1]);
    });

    test("a write to a closed socket gives -1", async () => {
      const { server } = await join();
      server.socket.end();
      expect(server.socket.write(Buffer.from("late"), 0, 4)).toBe(-1);
      expect(server.closes).toBe(1);
    });

    test("a peer's close is reported once, after its last bytes", async () => {
      const { server, client } = await join();
      client.send("bye");
      client.socket.end();
      await server.until(() => server.closes > 0);
      expect(server.received()).toBe("bye");
      expect(server.failure).toBeUndefined();
      expect(server.socket.write(Buffer.from("x"), 0, 1)).toBe(-1);
      expect(server.closes).toBe(1);
    });

    test("all data is received from a peer that sends a lot and then closes", async () => {
      const { server, client } = await join();
      client.send(large);
      await client.until(() => !client.hasUnsent);
      client.socket.end();
      await server.until(() => server.closes > 0);
      expect(server.received() === large).toBe(true);
    });

    test.skipIf(lacks("TCP resets"))("a peer that resets is reported as a failure", async () => {
      const { server, client } = await join();
      client.socket.terminate();
      await server.until(() => server.closes > 0);
      expect(server.failure).toBeInstanceOf(NetworkError);
      expect((server.failure as NetworkError).code).toBe("ECONNRESET");
      expect(server.closes).toBe(1);
    });

    test("a socket may be ended before its handlers are given", async () => {
      const { server, client } = await join((socket) => {
        socket.write(Buffer.from("full"), 0, 4);
        socket.end();
      });
      await client.until(() => client.closes > 0);
      expect(client.received()).toBe("full");
      expect(server.closes).toBe(1);
    });

    test("a handler may end or reset its own socket", async () => {
      for (const action of ["end", "terminate"] as const) {
        const { server, client } = await join();
        server.onData = () => server.socket[action]();
        client.send("go");
        await client.until(() => client.closes > 0);
        expect([server.closes, client.closes], action).toEqual([1, 1]);
      }
    });

    test("the peer's address stays available after the close if it was read before", async () => {
      const { server, client } = await join();
      expect(server.socket.remoteAddress).toBe("127.0.0.1");
      expect(server.socket.remotePort).toBe(client.socket.localPort);
      client.socket.end();
      await server.until(() => server.closes > 0);
      expect(server.socket.remoteAddress).toBe("127.0.0.1");
      expect(server.socket.remotePort).toBeGreaterThan(0);
    });

    test("the peer's address is known after a reset, even if it was never read before", async () => {
      const { server, client } = await join();
      const port = client.socket.localPort;
      client.socket.terminate();
      await server.until(() => server.closes > 0);
      expect([server.socket.remoteAddress, server.socket.remotePort]).toEqual(["127.0.0.1", port]);
    });

    test("a stopped listener accepts no connections, and its sockets stay open", async () => {
      const network = make();
      const server = new Recorder();
      const listener = network.listen({ host: "127.0.0.1", port: 0 }, (socket) =>
        server.opened(socket),
      );
      const client = new TestClient();
      await dial(network, listener.port, client);
      client.send("here");
      await server.until(() => server.receivedBytes === 4);
      listener.stop();
      listener.stop();
      const refusal = await dial(network, listener.port, new TestClient()).then(
        () => null,
        (error: unknown) => error,
      );
      expect(refusal).toBeInstanceOf(NetworkError);
      expect(refusal).toMatchObject({
        code: "ECONNREFUSED",
        message: `dial tcp 127.0.0.1:${listener.port}: connect: connection refused`,
      });
      client.send("still");
      await server.until(() => server.receivedBytes === 9);
      client.socket.end();
      await server.until(() => server.closes === 1);
    });

    test("a dialled socket knows both of its ends", async () => {
      const { listener, client, server } = await join();
      expect(client.socket.remoteAddress).toBe("127.0.0.1");
      expect(client.socket.remotePort).toBe(listener.port);
      expect(client.socket.localPort).toBe(server.socket.remotePort);
    });

    test("a cancelled dial reports nothing, whether or not it would have succeeded", async () => {
      const network = make();
      const heard: string[] = [];
      const listener = network.listen({ host: "127.0.0.1", port: 0 }, () => new Recorder());
      listeners.push(listener);
      const free = network.listen({ host: "127.0.0.1", port: 0 }, () => new Recorder());
      free.stop();
      for (const { port } of [listener, free]) {
        const attempt = network.dial(
          { host: "127.0.0.1", port, timeoutMillis: 1 },
          (socket) => {
            heard.push("open");
            return new TestClient().opened(socket);
          },
          (error) => heard.push(error.message),
        );
        attempt[Symbol.dispose]();
        attempt[Symbol.dispose]();
      }
      // Once a later connection is established, any event for the earlier ones would have arrived.
      await dial(network, listener.port, new TestClient());
      await dial(network, free.port, new TestClient()).catch(() => undefined);
      expect(heard).toEqual([]);
    });

    test("there is at least one interface address", () => {
      expect(make().interfaceAddresses().length).toBeGreaterThan(0);
    });
  });
}
