// Starts the servers that many estates share: the origin, the target, a control that runs the
// origin's program and never moves, and a leaf node of each program. Every seed has its own
// accounts, in which B imports the consumer API of A, and the leaf node connects to A.

import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import { Dice, hashOf } from "../../fuzz/delivery-dice.ts";
import { freePorts } from "../../support/held-ports.ts";
import { ApiSession } from "../../support/nats-stores/api-session.ts";
import { clusterBlock, untilHealthy } from "../../support/server-cluster.ts";
import { ServerProcess } from "../../support/server-process.ts";
import { waitUntil } from "../../support/wait-until.ts";
import { drawAccountLimits, drawTighterLimits } from "./settings.ts";

export type HubAccount = "A" | "B";
export type Account = HubAccount | "leaf";
/** One deployment, as its applications see it. */
export type Sessions = Readonly<Record<Account, ApiSession>>;

export const waitMillis = 90_000;

/** What one seed uses of the servers. */
export interface Servers extends AsyncDisposable {
  readonly size: number;
  readonly origin: Sessions;
  readonly target: Sessions;
  readonly control: Sessions;
  urlOf(side: "origin" | "target", account: HubAccount): string;
  /** Moves the leaf node's link from the origin to the target. */
  switchOver(): Promise<void>;
}

export interface Layout {
  readonly from: readonly string[];
  readonly to: readonly string[];
  /** The number of servers in each hub. */
  readonly size: number;
  readonly seeds: readonly number[];
}

type Side = "origin" | "target" | "control";

interface Fleet extends Readonly<Record<Side, ServerProcess>> {
  readonly size: number;
}

export interface Slot {
  readonly seed: number;
  open(): Promise<Servers>;
}

/** Stands for the DNS name under which a leaf node reaches its hub. */
class HubAddress implements Disposable {
  readonly server: Server = createServer({ noDelay: true }, (socket) => this.#forward(socket));
  readonly #sockets: Socket[] = [];
  #port: number;

  constructor(port: number) {
    this.#port = port;
  }

  switchTo(port: number): void {
    this.#port = port;
    for (const socket of this.#sockets.splice(0)) {
      socket.destroy();
    }
  }

  [Symbol.dispose](): void {
    this.server.close();
  }

  #forward(leaf: Socket): void {
    const hub = connect({ host: "127.0.0.1", port: this.#port, noDelay: true });
    this.#sockets.push(leaf, hub);
    leaf.on("error", () => hub.destroy()).pipe(hub);
    hub.on("error", () => leaf.destroy()).pipe(leaf);
  }
}

export async function startServers(
  resources: AsyncDisposableStack,
  layout: Layout,
): Promise<readonly Slot[]> {
  const fleet: Fleet = {
    size: layout.size,
    origin: await startHub(resources, "origin", layout),
    control: await startHub(resources, "control", layout),
    target: await startHub(resources, "target", layout),
  };
  const slots: Slot[] = [];
  for (const [program, seeds] of Map.groupBy(layout.seeds, (seed) =>
    new Dice(seed).pick([layout.from, layout.to]),
  )) {
    const links = seeds.map((seed) => ({
      seed,
      address: resources.use(new HubAddress(leafPortOf(fleet.origin))),
    }));
    const accounts: string[] = [];
    const remotes: string[] = [];
    for (const { seed, address } of links) {
      await once(address.server.listen(0, "127.0.0.1"), "listening");
      const ports = {
        moved: (address.server.address() as AddressInfo).port,
        control: leafPortOf(fleet.control),
      };
      for (const [name, port] of Object.entries(ports)) {
        accounts.push(accountBlock(`${name}${seed}`, {}));
        remotes.push(
          `{ account: ${name}${seed}, url: "${loginUrl(`A${seed}`, port)}", first_info_timeout: "30s", ignore_discovered_servers: true }`,
        );
      }
    }
    const config = `server_name: edge${slots.length}
      jetstream { store_dir: store, domain: edge }
      accounts { ${accounts.join("\n")} }
      leafnodes { remotes: [${remotes.join("\n")}] }`;
    const leaf = await startProcess(resources, program, config);
    for (const { seed, address } of links) {
      slots.push({ seed, open: () => openSlot(fleet, leaf, address, seed) });
    }
  }
  return slots.sort((one, other) => one.seed - other.seed);
}

async function openSlot(
  fleet: Fleet,
  leaf: ServerProcess,
  address: HubAddress,
  seed: number,
): Promise<Servers> {
  await using resources = new AsyncDisposableStack();
  const logIn = async ({ url }: ServerProcess, user: string): Promise<ApiSession> => {
    const session = resources.use(await ApiSession.open(url, `${user}${seed}`));
    resources.defer(() => deleteStreams(session));
    return session;
  };
  const sessionsAt = async (side: Side, onLeaf: ApiSession): Promise<Sessions> => ({
    A: await logIn(fleet[side], "A"),
    B: await logIn(fleet[side], "B"),
    leaf: onLeaf,
  });
  const origin = await sessionsAt("origin", await logIn(leaf, "moved"));
  const target = await sessionsAt("target", origin.leaf);
  const control = await sessionsAt("control", await logIn(leaf, "control"));
  await untilLinked(origin);
  await untilLinked(control);
  const kept = resources.move();
  return {
    size: fleet.size,
    origin,
    target,
    control,
    urlOf: (side, account) => loginUrl(`${account}${seed}`, fleet[side].port),
    switchOver: () => {
      address.switchTo(leafPortOf(fleet.target));
      return untilLinked(target);
    },
    [Symbol.asyncDispose]: () => kept.disposeAsync(),
  };
}

/** Otherwise the heartbeats of finished estates would slow the later ones. */
async function deleteStreams(session: ApiSession): Promise<void> {
  for (const name of (await session.api("STREAM.NAMES")).streams ?? []) {
    await session.api(`STREAM.DELETE.${name}`);
  }
}

/** Returns the hub's first server. */
async function startHub(
  resources: AsyncDisposableStack,
  side: Side,
  { from, to, size, seeds }: Layout,
): Promise<ServerProcess> {
  const routePorts = size > 1 ? freePorts(size) : [];
  const start = (index: number): Promise<ServerProcess> => {
    const config = `server_name: ${side}${index}, server_tags: [ssd]
      jetstream { store_dir: store, domain: hub, max_mem: 100GB, max_file: 100GB }
      leafnodes { listen: "127.0.0.1:-1", no_advertise: true, authorization { timeout: 30 } }
      ${size > 1 ? clusterBlock(routePorts[index], routePorts) : ""}
      accounts { ${seeds.map((seed) => hubAccounts(seed, side)).join("\n")} }`;
    return startProcess(resources, side === "target" ? to : from, config);
  };
  const first = await start(0);
  const servers = [first];
  while (servers.length < size) {
    servers.push(await start(servers.length));
  }
  await untilHealthy(servers, waitMillis);
  return first;
}

function hubAccounts(seed: number, side: Side): string {
  const dice = new Dice(hashOf(`accounts ${seed}`));
  const limitsOfB = drawAccountLimits(dice);
  const limitsOfA = {
    ...drawAccountLimits(dice),
    ...(side === "target" && drawTighterLimits(dice)),
  };
  const exports = `exports: [
    { service: "$JS.API.CONSUMER.>", response: stream }, { service: "$JS.FC.>" }, { stream: "toB.>" }
  ]`;
  const imports = `imports: [
    { service: { account: A${seed}, subject: "$JS.API.CONSUMER.>" }, to: "ofA.API.CONSUMER.>" }
    { service: { account: A${seed}, subject: "$JS.FC.>" } }
    { stream: { account: A${seed}, subject: "toB.>" } }
  ]`;
  return `${accountBlock(`A${seed}`, limitsOfA, exports)}\n${accountBlock(`B${seed}`, limitsOfB, imports)}`;
}

function accountBlock(name: string, limits: object, more = ""): string {
  return `${name} { jetstream: ${JSON.stringify(limits)}, users: [{ user: ${name}, password: ${name} }]\n${more} }`;
}

function loginUrl(user: string, port: number): string {
  return `nats://${user}:${user}@127.0.0.1:${port}`;
}

function leafPortOf(server: ServerProcess): number {
  return Number(/leafnode connections on 127\.0\.0\.1:(\d+)/.exec(server.log())?.[1]);
}

async function startProcess(
  resources: AsyncDisposableStack,
  command: readonly string[],
  own: string,
): Promise<ServerProcess> {
  const config = `${own}\nauthorization { timeout: 30 }`;
  const server = resources.use(
    await ServerProcess.start({ command, config, monitoring: true, limitMillis: waitMillis }),
  );
  resources.defer(async () => {
    server.signal("SIGKILL");
    await server.exited(waitMillis);
  });
  return server;
}

async function untilLinked({ A }: Sessions): Promise<void> {
  const reachesLeaf = (): Promise<unknown> =>
    A.connection.request("$JS.edge.API.INFO", "", { timeout: 5000 }).catch(() => null);
  await waitUntil("the leaf node's link", reachesLeaf, waitMillis, 300);
}
