import { afterEach, expect, mock, spyOn, test } from "bun:test";
import { loadOptionsFromText } from "../../../src/config/load.ts";
import { Server } from "../../../src/server/server.ts";
import { type Service, Services } from "../../../src/server/service.ts";
import { ConfiguredServers } from "../../simulation/cluster/configured-servers.ts";
import { FakeSocket } from "../broker/broker-rig.ts";
import { fileName, memoryPorts } from "../config/loading.ts";

const everyService = `
  server_name: s
  listen: 10.0.0.1:4222
  pid_file: /midge.pid
  http: 10.0.0.1:8222
  jetstream { store_dir: /data }
  websocket { listen: 10.0.0.1:8080, no_tls: true }
  leafnodes { listen: 10.0.0.1:7422 }
  cluster { name: east, listen: 10.0.0.1:6222 }
  gateway { name: east, listen: 10.0.0.1:7222 }
  accounts { SYS { users: [{ user: sys, password: sys }] } }
  system_account: SYS`;

afterEach(() => mock.restore());

/**
 * Creates a server whose notices, and the ports that it stops listening on, are recorded in
 * `steps`.
 */
function recordedServer(): { server: Server; steps: string[]; servers: ConfiguredServers } {
  const servers = new ConfiguredServers();
  const host = servers.simulation.machine("10.0.0.1").begin();
  const steps: string[] = [];
  spyOn(host.log, "notice").mockImplementation((text = "") => void steps.push(text));
  const listen = host.network.listen.bind(host.network);
  spyOn(host.network, "listen").mockImplementation((address, accept) => {
    const listener = listen(address, accept);
    const stop = listener.stop.bind(listener);
    listener.stop = (): void => {
      steps.push(`closed ${address.port}`);
      stop();
    };
    return listener;
  });
  spyOn(host.websockets, "serve").mockImplementation((address) =>
    host.network.listen(address, () => expect.unreachable()),
  );
  const { options } = loadOptionsFromText(everyService, fileName, memoryPorts({}));
  return { server: new Server(options, host), steps, servers };
}

/** Returns the prefixes in the order in which they first occur. */
function inOrder(steps: readonly string[], prefixes: readonly string[]): readonly string[] {
  const found = steps.flatMap((step) => prefixes.filter((prefix) => step.startsWith(prefix)));
  return [...new Set(found)];
}

test("a server starts monitoring first, then JetStream, then its listeners", async () => {
  const { server, steps, servers } = recordedServer();
  await servers.finish(server.start());
  const expected = [
    "Starting http monitor",
    "Starting JetStream",
    "Took ",
    "Listening for websocket",
    "Listening for leafnode",
    "Listening for client",
    "Listening for gateways",
    "Listening for route",
    "Server is ready",
  ];
  expect(inOrder(steps, expected)).toEqual(expected);
  expect(server.notReady).toBeNull();
});

test("a shutdown closes the listeners before it stops JetStream", async () => {
  const { server, steps, servers } = recordedServer();
  await servers.finish(server.start());
  await servers.finish(server.stop());
  const expected = [
    "Initiating Shutdown",
    "closed 4222",
    "closed 8080",
    "closed 7422",
    "closed 6222",
    "closed 7222",
    "Initiating JetStream Shutdown",
    "JetStream Shutdown",
    "Server Exiting",
  ];
  expect(inOrder(steps, expected)).toEqual(expected);
});

test("a server is not ready while its shutdown waits for input", async () => {
  const { server, servers } = recordedServer();
  await servers.finish(server.start());
  server.accept(new FakeSocket());
  const stopped = server.stop();
  expect(server.isListening).toBeTrue();
  expect(server.notReady).toBe("the server is shutting down");
  await servers.finish(stopped);
});

test("a shutdown removes the pid file", async () => {
  const { server, servers } = recordedServer();
  await servers.finish(server.start());
  expect(server.host.disk.exists("/midge.pid")).toBeTrue();
  await servers.finish(server.stop());
  expect(server.host.disk.exists("/midge.pid")).toBeFalse();
});

test("a shutdown keeps a pid file that the next process has written meanwhile", async () => {
  const { server, servers } = recordedServer();
  const { disk, process } = server.host;
  const nextPid = String(process.pid + 1);
  await servers.finish(server.start());
  const stopped = server.stop();
  disk.writeText("/midge.pid", nextPid, 0o600);
  await servers.finish(stopped);
  expect(disk.readText("/midge.pid")).toBe(nextPid);
});

test("lame duck mode closes only the client listeners, and stops JetStream with the server", async () => {
  const { server, steps, servers } = recordedServer();
  await servers.finish(server.start());
  server.lameDuck();
  await servers.finish(server.whenStopped);
  const expected = [
    "Entering lame duck mode",
    "closed 4222",
    "closed 8080",
    "Initiating Shutdown",
    "closed 7422",
    "closed 6222",
    "closed 7222",
    "Initiating JetStream Shutdown",
    "JetStream Shutdown",
    "Server Exiting",
  ];
  expect(inOrder(steps, expected)).toEqual(expected);
});

test("services stop stage by stage, and within a stage in reverse order", () => {
  const stopped: string[] = [];
  const service = (name: string): Service => ({ stop: () => void stopped.push(name) });
  const services = new Services([
    [service("store"), "storage"],
    [service("tcp"), "clients"],
    [service("mqtt"), "clients"],
    [service("timer"), "background"],
  ]);
  expect(services.stop()).toBeNull();
  expect(stopped).toEqual(["timer", "mqtt", "tcp", "store"]);
});
