// Measures the CPU time of an operation beside 100, 1,000 and 10,000 imports, exports, consumers or
// filters. It should not depend on their number.

import { connectAsync } from "mqtt";
import { ServerProcess } from "../../test/support/server-process.ts";
import type { Figures } from "../support/harness.ts";
import { processMicros, until } from "../support/processes.ts";
import { JetStreamClient, Wire } from "../support/wire.ts";
import { type ScaleRow, serve } from "./scale-rows.ts";

type Measure = (width: number, command: readonly string[], store: string) => Promise<Figures>;

const operations = 5000;
const createdConsumers = 200;
const filtersPerPacket = 100;
const limitMillis = 300_000;

function repeated(count: number, text: (at: number) => string): string {
  return Array.from({ length: count }, (_, at) => text(at)).join("");
}

async function microsEach(
  server: ServerProcess,
  count: number,
  work: () => Promise<unknown>,
): Promise<number> {
  const before = processMicros(server.pid);
  await work();
  return (processMicros(server.pid) - before) / count;
}

/** Clients belong to account B, which imports each of the exports of A. */
function accounts(kind: "stream" | "service", width: number): string {
  const exports = repeated(width, (at) => `{ ${kind}: "e.${at}.>" }\n`);
  const imports = repeated(width, (at) => `{ ${kind}: { account: A, subject: "e.${at}.>" } }\n`);
  return `no_auth_user: b
    accounts { A { exports: [${exports}] }, B { users: [{ user: b, password: b }], imports: [${imports}] } }\n`;
}

function sendAll(wire: Wire, line: (at: number) => string): Promise<void> {
  wire.write(repeated(operations, line));
  return wire.settle();
}

function subscription(at: number): string {
  return `SUB other.${at} ${at}\r\n`;
}

function besideImports(kind: "stream" | "service"): Measure {
  return async (width, command) => {
    await using server = await ServerProcess.start({
      command,
      config: accounts(kind, width),
      limitMillis,
    });
    const wire = await Wire.open(server.port);
    const figures = {
      "start, CPU us per import": processMicros(server.pid) / width,
      "subscribe, CPU us": await microsEach(server, operations, () => sendAll(wire, subscription)),
      "publish, CPU us": await microsEach(server, operations, () =>
        sendAll(wire, (at) => `PUB e.${at % width}.x 0\r\n\r\n`),
      ),
    };
    wire.close();
    return figures;
  };
}

function loggedPort(server: ServerProcess, line: RegExp): Promise<number> {
  return until(async () => Number(line.exec(server.log())?.[1]) || null);
}

const leafInterest: Measure = async (width, command) => {
  const config = `${accounts("stream", width)}leafnodes { listen: "127.0.0.1:-1" }`;
  await using hub = await ServerProcess.start({ command, config, limitMillis });
  const port = await loggedPort(hub, /leafnode connections on 127\.0\.0\.1:(\d+)/);
  await using leaf = await ServerProcess.start({
    command,
    config: `leafnodes { remotes: [{ url: "nats://b:b@127.0.0.1:${port}" }] }`,
  });
  const [atHub, atLeaf] = [await Wire.open(hub.port), await Wire.open(leaf.port)];
  const arrived = new Set<number>();
  atHub.onFrame = ({ sid }) => arrived.add(sid);
  atHub.write("SUB mark.1 1\r\nSUB mark.2 2\r\n");
  // A message crosses the link after the interest that was advertised before it.
  const cross = (mark: number): Promise<true> =>
    until(async () => {
      atLeaf.write(`PUB mark.${mark} 0\r\n\r\n`);
      await atHub.settle();
      return arrived.has(mark) || null;
    });
  await cross(1);
  const micros = await microsEach(hub, operations, () =>
    sendAll(atLeaf, subscription).then(() => cross(2)),
  );
  atHub.close();
  atLeaf.close();
  return { "subscribe, CPU us of the hub": micros };
};

const workQueue: Measure = async (width, command, store) => {
  await using server = await serve(command, store);
  const client = await JetStreamClient.open(server.port);
  await client.call("STREAM.CREATE.W", {
    name: "W",
    subjects: ["w.>"],
    retention: "workqueue",
    storage: "memory",
    max_consumers: width + createdConsumers,
  });
  const create = (prefix: string, count: number): Promise<void> =>
    client.callMany(count, 8, (at) => [
      `CONSUMER.CREATE.W.${prefix}${at}`,
      {
        stream_name: "W",
        config: {
          durable_name: `${prefix}${at}`,
          ack_policy: "explicit",
          filter_subject: `w.${prefix}${at}.>`,
        },
      },
    ]);
  await create("old", width);
  const micros = await microsEach(server, createdConsumers, () => create("new", createdConsumers));
  client.close();
  return { "create, CPU us": micros };
};

const mqttFilters: Measure = async (width, command, store) => {
  await using server = await ServerProcess.start({
    command,
    flags: ["-js", "-sd", store],
    config: 'server_name: width, mqtt { listen: "127.0.0.1:-1" }',
  });
  const port = await loggedPort(server, /mqtt:\/\/127\.0\.0\.1:(\d+)/);
  const device = await connectAsync({ host: "127.0.0.1", port, reconnectPeriod: 0 });
  const filters = (prefix: string, length: number): string[] =>
    Array.from({ length }, (_, at) => `${prefix}/${at}/+`);
  for (let done = 0; done < width; done += filtersPerPacket) {
    await device.subscribeAsync(filters(`old/${done}`, Math.min(filtersPerPacket, width - done)));
  }
  const micros = await microsEach(server, operations, async () => {
    for (let done = 0; done < operations; done += filtersPerPacket) {
      await device.subscribeAsync(filters("new", filtersPerPacket));
      await device.unsubscribeAsync(filters("new", filtersPerPacket));
    }
  });
  await device.endAsync();
  return { "subscribe and unsubscribe, CPU us": micros };
};

const measures: Readonly<Record<string, Measure>> = {
  "stream exports and imports": besideImports("stream"),
  "service exports and imports": besideImports("service"),
  "stream imports of a leaf node's account": leafInterest,
  "work queue consumers": workQueue,
  "filters of an MQTT client": mqttFilters,
};

export function widthRows(scale: number): readonly ScaleRow[] {
  return Object.entries(measures).flatMap(([what, measure]) =>
    [100, 1000, 10_000]
      .map((width) => Math.ceil(width * scale))
      .map(
        (width): ScaleRow => ({
          name: `${width.toLocaleString("en-US")} ${what}`,
          measure: (command, store) => measure(width, command, store),
        }),
      ),
  );
}
