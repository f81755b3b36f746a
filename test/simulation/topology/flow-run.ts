// Disturbs one random topology while numbered traffic flows through it. A message must arrive
// exactly once unless its publisher, its receiver or a link between them was disturbed, and no
// other link may close. Each disturbance states its own exceptions.

import { LinkSession } from "../../../src/links/link-session.ts";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";
import { type DrawnLine, layLine, lineOfSeed } from "../host/drawn-line.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { type Allowance, FlowTraffic, type Path } from "./flow-traffic.ts";
import { hubName, serverConfig } from "./topology-config.ts";
import {
  describePlan,
  makePlan,
  type Plan,
  pickNaming,
  type Site,
  serversOf,
} from "./topology-plan.ts";

const disturbances = 3;
/** After a start or a healed partition, every link and all interest must be in place by then. */
const healMillis = 2000;
/** Enough for a request and its response to cross the longest path. */
const settleMillis = 120;
/** Over a line, each of the two times grows by this many round trips. */
const lineRoundTrips = 8;
/** A link moves to another server only after a longer silence. */
const minFailoverMillis = 3000;
/** A link must have left a frozen server by then, although the other servers send INFO late. */
const maxFailoverMillis = 10_000;
const lateInfoMillis = 1500;
/** A server whose routes were removed leaves its import group after this time. */
const detachMillis = 3000;

/** A link, as one of its ends sees it. */
interface LinkEnd {
  readonly server: number;
  readonly peer: number;
  readonly session: LinkSession;
}

interface Exceptions extends Allowance {
  mayClose(link: LinkEnd): boolean;
}

const none: Exceptions = { mayLose: () => false, mayRepeat: () => false, mayClose: () => false };

export class FlowRun {
  readonly history: string[] = [];
  /** The deliveries that the checks have demanded. */
  requiredDeliveries = 0;
  readonly #servers: ConfiguredServers;
  /** Independent of the simulation's numbers, so that a seed is one scenario on every version. */
  readonly #random: SimulatedRandom;
  readonly #plan: Plan;
  readonly #traffic: FlowTraffic;
  readonly #line: DrawnLine | null;
  readonly #settleMillis: number;
  readonly #healMillis: number;
  /** For each running server, the server of the plan whose configuration it has. */
  readonly #models: number[];

  constructor(seed: number) {
    const random = new SimulatedRandom(seed).fork();
    // Few plans let a leaf cluster apply an import or mapping, so those are preferred.
    const [first, ...more] = [makePlan(random), makePlan(random), makePlan(random)];
    const drawn = more.find((plan) => importingLeafServers(plan).length > 0) ?? first;
    for (const topic of drawn.topics) {
      topic.naming ??= topic.kind === "plain" ? null : "prefixed";
    }
    this.#plan = {
      ...drawn,
      hasJetStream: false,
      hasUnnamedRoot: drawn.sites[0]?.clusters.length === 1 && random.isOne(2),
      hasHubNames: random.isOne(2),
    };
    this.#random = random;
    this.#servers = new ConfiguredServers(seed);
    this.#models = drawn.sites.flatMap(serversOf);
    this.#line = lineOfSeed(seed, drawn.serverCount) ?? drawDistantCluster(drawn, random);
    const lineMillis = lineRoundTrips * (this.#line?.roundTripMillis ?? 0);
    this.#settleMillis = settleMillis + lineMillis;
    this.#healMillis = healMillis + lineMillis;
    // The first topic has no traffic, because reloads change it.
    const topics = drawn.topics.slice(1);
    const traffic = { sites: drawn.sites, topics, distant: this.#line?.distant ?? [] };
    this.#traffic = new FlowTraffic(this.#servers, traffic, random.fork());
    const { failsOver, hasUnnamedRoot, hasHubNames, routeOptions } = this.#plan;
    this.history.push(
      ...describePlan(this.#plan),
      JSON.stringify({ failsOver, hasUnnamedRoot, hasHubNames, routeOptions }),
    );
  }

  async play(): Promise<void> {
    this.#layNetwork();
    for (const index of this.#models) {
      this.#servers.start(index, this.#configOf(index));
    }
    await this.#servers.run(this.#healMillis);
    for (let left = disturbances; left > 0; left--) {
      await this.#round((links) => this.#disturb(links));
    }
    // These change the servers permanently, so one of them ends the run.
    const importing = importingLeafServers(this.#plan);
    const movable = this.#links().filter((link) => this.#isMovable(link));
    if (importing.length > 0 && this.#random.isOne(2)) {
      await this.#round(() => this.#removeRoutes(this.#random.pick(importing)));
    } else if (movable.length > 0) {
      await this.#round((links) => this.#pauseWithLateInfo(this.#random.pick(movable), links));
    }
  }

  async #round(disturb: (links: readonly LinkEnd[]) => Promise<Exceptions>): Promise<void> {
    const links = this.#links();
    this.#traffic.requestOnce();
    await this.#servers.run(this.#settleMillis);
    await this.#traffic.flow(2 * settleMillis);
    const exceptions = await disturb(links);
    await this.#traffic.flow(this.#healMillis + 2 * settleMillis);
    await this.#servers.run(this.#settleMillis);
    for (const link of links) {
      const { server, peer, session } = link;
      if (session.connection.isClosed && !exceptions.mayClose(link)) {
        throw new Error(`the healthy ${session.kind} link from ${server} to ${peer} was closed`);
      }
    }
    this.requiredDeliveries += this.#traffic.check(exceptions);
  }

  #layNetwork(): void {
    const { network } = this.#servers.simulation;
    const count = this.#plan.serverCount + disturbances;
    // Without any delay, a forwarding loop would stop the clock instead of failing a check.
    this.#servers.delay(count, 1 + this.#random.below(2), this.#random.below(4));
    const addresses = Array.from({ length: count }, (_, index) => ip(index));
    this.history.push(layLine(network, addresses, this.#line));
    for (const index of this.#models) {
      const fronts = [2, 3].map((subnet) => `10.0.${subnet}.${index + 1}`);
      network.names.set(hubName(index), fronts);
      for (const front of fronts) {
        network.aliases.set(front, ip(index));
      }
    }
  }

  get #now(): number {
    return this.#servers.simulation.time.monotonicMillis();
  }

  #siteOf(index: number): Site {
    const model = this.#models[index] ?? index;
    const site = this.#plan.sites.find((one) => serversOf(one).includes(model));
    if (site === undefined) {
      throw new Error(`server ${index} has no site`);
    }
    return site;
  }

  /** The servers of this server's cluster, including those that have joined. */
  #clusterOf(index: number): readonly number[] {
    const model = this.#models[index] ?? index;
    const planned = this.#siteOf(index).clusters.find((servers) => servers.includes(model));
    return this.#models.flatMap((other, at) => (planned?.includes(other) ? [at] : []));
  }

  #configOf(index: number): string {
    const model = this.#models[index] ?? index;
    const config = serverConfig(this.#plan, this.#siteOf(index), model);
    return config.replaceAll(`listen: "${ip(model)}:`, `listen: "${ip(index)}:`);
  }

  #links(): readonly LinkEnd[] {
    return this.#models.flatMap((_, server) =>
      [...this.#servers.at(server).broker.connections.links].flatMap(({ session }) =>
        session instanceof LinkSession && session.isRegistered
          ? [{ server, peer: Number(session.remoteName.slice(1)), session }]
          : [],
      ),
    );
  }

  // --- disturbances

  /** Traffic flows until the disturbance has ended. */
  #disturb(links: readonly LinkEnd[]): Promise<Exceptions> {
    const random = this.#random;
    const { sites } = this.#plan;
    const victims = [
      sites.flatMap(serversOf),
      sites.flatMap(({ hubs }) => hubs),
      importingLeafServers(this.#plan),
    ];
    const victim = random.pick(random.pick(victims.filter(({ length }) => length > 0)));
    const isClustered = serversOf(this.#siteOf(victim)).length > 1;
    const kind = random.pick([
      ...(["restart", "stop", "pause", "reload"] as const),
      ...(isClustered ? (["join", "stop"] as const) : (["pause"] as const)),
      ...(this.#clusterOf(victim).length > 1 ? (["cut", "cut"] as const) : []),
    ]);
    const millis =
      (kind === "restart" ? 0 : random.pick([2000, 3000, 5000, 5000])) + random.below(1000);
    const isGraceful = random.isOne(2);
    const details = JSON.stringify({ victim, millis, isGraceful });
    this.history.push(`${kind} at ${Math.round(this.#now)} ms: ${details}`);
    const play = {
      restart: () => this.#stop(victim, millis, isGraceful, links),
      stop: () => this.#stop(victim, millis, isGraceful, links),
      pause: () => this.#pause(victim, links, () => this.#traffic.flow(millis)),
      cut: () => this.#cutRoutes(victim, millis),
      join: () => Promise.resolve(this.#join(victim)),
      reload: () => Promise.resolve(this.#reload()),
    };
    return play[kind]();
  }

  async #stop(
    victim: number,
    millis: number,
    isGraceful: boolean,
    links: readonly LinkEnd[],
  ): Promise<Exceptions> {
    const fromMillis = this.#now;
    if (isGraceful) {
      let isStopped = false;
      void this.#servers
        .at(victim)
        .stop()
        .then(() => {
          isStopped = true;
        });
      while (!isStopped && this.#now < fromMillis + 30_000) {
        await this.#traffic.flow(1);
      }
    }
    this.#servers.kill(victim);
    const stoppedMillis = this.#now;
    await this.#traffic.flow(millis);
    this.#servers.start(victim);
    const isDown = this.#during(fromMillis, this.#now);
    const isStopping = this.#during(fromMillis, stoppedMillis);
    const starting = this.#starting(victim);
    const below = links.filter((link) => link.peer === victim && isToHub(link));
    const isCutOff = (path: Path): boolean =>
      [path.from.server, path.to.server].includes(victim) ||
      below.some(({ server }) => path.crossed.includes(this.#siteOf(server)));
    return {
      mayLose: (path, at) =>
        starting.mayLose(path, at) ||
        (isDown(at) && isCutOff(path)) ||
        (isStopping(at) && this.#mayPass(path, victim)),
      mayRepeat: (path, at) =>
        starting.mayRepeat(path, at) || (isDown(at) && this.#isNegotiated(path, below)),
      mayClose: (link) => starting.mayClose(link) || link.server === victim || link.peer === victim,
    };
  }

  /** A pause loses nothing, unless it is so long that a link moves to another server. */
  async #pause(
    victim: number,
    links: readonly LinkEnd[],
    wait: () => Promise<void>,
  ): Promise<Exceptions> {
    const machine = this.#servers.simulation.machine(ip(victim));
    const fromMillis = this.#now;
    machine.freeze();
    await wait();
    machine.thaw();
    const isPaused = this.#during(fromMillis, this.#now);
    const mayMove = Math.round(this.#now - fromMillis) > minFailoverMillis;
    const movable = links.filter(
      (link) => mayMove && link.peer === victim && this.#isMovable(link),
    );
    const movers = movable.map(({ server }) => server);
    return {
      mayLose: (path, at) => movers.length > 0 && isPaused(at) && this.#mayPass(path, victim),
      mayRepeat: (path, at) => isPaused(at) && this.#isNegotiated(path, movable.filter(isToHub)),
      mayClose: (link) =>
        movable.includes(link) || (link.server === victim && movers.includes(link.peer)),
    };
  }

  #isMovable(link: LinkEnd): boolean {
    return (
      this.#clusterOf(link.peer).length > 1 &&
      link.session.isDialled &&
      (link.session.kind === "gateway" || (isToHub(link) && this.#plan.failsOver))
    );
  }

  /** Pauses the link's peer until the link has moved to a server that sends its INFO late. */
  #pauseWithLateInfo(
    { server, peer, session }: LinkEnd,
    links: readonly LinkEnd[],
  ): Promise<Exceptions> {
    this.history.push(`pause of ${peer} with late INFO at ${Math.round(this.#now)} ms`);
    for (const other of this.#clusterOf(peer).filter((index) => index !== peer)) {
      this.#servers.delayInfo(other, lateInfoMillis);
    }
    const dueMillis = this.#now + maxFailoverMillis + this.#settleMillis;
    return this.#pause(peer, links, async () => {
      while (!session.connection.isClosed) {
        if (this.#now > dueMillis) {
          throw new Error(`the ${session.kind} link from ${server} stayed with server ${peer}`);
        }
        await this.#traffic.flow(1);
      }
    });
  }

  /** Reloads make each server of a leaf cluster a separate site, which its hub must then serve. */
  async #removeRoutes(member: number): Promise<Exceptions> {
    const [site, cluster] = [this.#siteOf(member), this.#clusterOf(member)];
    this.history.push(`removal of the routes of ${cluster} at ${Math.round(this.#now)} ms`);
    const isSplit = this.#during(this.#now, Number.POSITIVE_INFINITY);
    const isSplitting = this.#during(this.#now, this.#now + detachMillis);
    for (const index of cluster) {
      this.#servers.reload(index, this.#configOf(index).replace(/routes: \[.*?\]/, "routes: []"));
    }
    await this.#traffic.flow(detachMillis);
    const isFromHub = ({ from, to, crossed }: Path): boolean =>
      from.site !== site && to.site === site && crossed.every(({ parent }) => parent !== site);
    return {
      mayLose: (path, at) =>
        (isFromHub(path) ? isSplitting(at) : isSplit(at)) &&
        cluster.some((one) => this.#mayNeedRoutes(path, one)),
      mayRepeat: ({ topic }, at) =>
        isSplit(at) && topic.kind !== "plain" && topic.sites.includes(site),
      mayClose: ({ server, session }) => session.kind === "route" && cluster.includes(server),
    };
  }

  /** Separates a server from the rest of its cluster. Its other links stay up. */
  async #cutRoutes(victim: number, millis: number): Promise<Exceptions> {
    const { network } = this.#servers.simulation;
    const cluster = this.#clusterOf(victim);
    const fromMillis = this.#now;
    for (const other of cluster.filter((index) => index !== victim)) {
      network.breakConnections(ip(victim), ip(other));
      network.cut(ip(victim), ip(other));
    }
    await this.#traffic.flow(millis);
    network.healAll();
    const isCut = this.#during(fromMillis, this.#now);
    return {
      ...none,
      mayLose: (path, at) => isCut(at) && this.#mayNeedRoutes(path, victim),
      mayClose: ({ server, peer, session }) =>
        session.kind === "route" && (server === victim || peer === victim),
    };
  }

  #join(model: number): Exceptions {
    const index = this.#models.push(model) - 1;
    this.#servers.start(index, this.#configOf(index));
    return this.#starting(index);
  }

  #reload(): Exceptions {
    for (const topic of this.#plan.topics.slice(0, 1)) {
      topic.naming = pickNaming(this.#random, topic.kind);
    }
    for (const index of this.#models.keys()) {
      this.#servers.reload(index, this.#configOf(index));
    }
    return none;
  }

  // --- exceptions

  /**
   * Both exceptions are those of nats-server. A leaf server whose link to the hub forms before its
   * routes applies the mappings and imports of its site on its own for that moment. A server that
   * renames a cluster without a configured name makes the routes between the others reconnect.
   */
  #starting(index: number): Exceptions {
    const site = this.#siteOf(index);
    const cluster = this.#clusterOf(index);
    const isStarting = this.#during(this.#now, this.#now);
    const { text: ownName } = this.#servers.at(index).clusterName;
    const hasRenamed = (): boolean =>
      site.parent === null &&
      this.#plan.hasUnnamedRoot &&
      cluster.length > 2 &&
      this.#servers.at(index).clusterName.text === ownName;
    return {
      mayLose: (path, at) =>
        isStarting(at) && hasRenamed() && cluster.some((one) => this.#mayNeedRoutes(path, one)),
      mayRepeat: ({ topic }, at) =>
        isStarting(at) &&
        site.parent !== null &&
        topic.kind !== "plain" &&
        topic.sites.includes(site),
      mayClose: ({ server, session }) =>
        session.kind === "route" && cluster.includes(server) && hasRenamed(),
    };
  }

  /** Both ends of a new link apply an import until they have agreed that they share it. */
  #isNegotiated({ topic }: Path, renewed: readonly LinkEnd[]): boolean {
    const isImport = topic.kind === "stream" || topic.kind === "service";
    return (
      isImport &&
      renewed.some(({ server, peer }) =>
        [server, peer].every((end) => topic.sites.includes(this.#siteOf(end))),
      )
    );
  }

  /** Whether a message was in flight in this period, or before the links had healed from it. */
  #during(fromMillis: number, toMillis: number): (sentMillis: number) => boolean {
    return (at) => at >= fromMillis - this.#settleMillis && at <= toMillis + this.#healMillis;
  }

  #mayNeedRoutes(path: Path, server: number): boolean {
    const isLocal = path.from.server === path.to.server && path.crossed.length === 0;
    return !isLocal && this.#mayPass(path, server);
  }

  /** Whether the server may carry the message. Within one cluster, only its two ends do. */
  #mayPass(path: Path, server: number): boolean {
    const { from, to } = path;
    const sites = path.crossed.flatMap((site) => [site, site.parent]);
    return sites.length === 0 && this.#clusterOf(from.server).includes(to.server)
      ? server === from.server || server === to.server
      : [from.site, ...sites].includes(this.#siteOf(server));
  }
}

/** The servers of the leaf clusters that define a mapping or service import with traffic. */
function importingLeafServers({ topics }: Plan): readonly number[] {
  return topics
    .slice(1)
    .filter(({ kind }) => kind === "mapping" || kind === "service")
    .flatMap(({ sites }) => sites)
    .filter((site) => site.parent !== null && serversOf(site).length > 1)
    .flatMap(serversOf);
}

/**
 * Puts one cluster far from an importing leaf cluster and its hub, so that its publishers learn of
 * a change there late.
 */
function drawDistantCluster(plan: Plan, random: SimulatedRandom): DrawnLine | null {
  const importing = importingLeafServers(plan);
  const near = plan.sites
    .filter((site) => serversOf(site).some((server) => importing.includes(server)))
    .flatMap((site) => [...serversOf(site), ...site.hubs]);
  const others = plan.sites
    .flatMap(({ clusters }) => clusters)
    .filter((servers) => !servers.some((server) => near.includes(server)));
  return near.length === 0 || others.length === 0
    ? null
    : { roundTripMillis: 100, bitsPerSecond: 1e9, queueMillis: 20, distant: random.pick(others) };
}

function isToHub({ session }: LinkEnd): boolean {
  return session.kind === "leafnode" && session.isDialled;
}
