// Runs one server of the matrix. A publisher on each of its transports sends a burst, and then the
// publishers or the server end while that input waits.

import { required } from "../../src/base/assert.ts";
import { HeldPorts } from "../support/held-ports.ts";
import { waitUntil } from "../support/wait-until.ts";
import { type Goodbye, patienceMillis } from "./line.ts";
import { type Expectation, faultsOf, untilReceived } from "./oracle.ts";
import type { Login, Peer } from "./peer.ts";
import { at, type ServerEnding, Site } from "./site.ts";
import {
  clientPort,
  goodbyesOf,
  hasAllListeners,
  isLink,
  openPeer,
  type Ports,
  type Profile,
  type Transport,
  transportsOf,
} from "./transports.ts";
import { largeBytes, type Waiting, type WaitingState, waitingFor } from "./waiting-states.ts";

export interface Cell {
  readonly profile: Profile;
  /** With "peers", each transport ends once with each of its goodbyes. */
  readonly ending: "peers" | ServerEnding;
  readonly state: WaitingState;
  readonly isEmbedded: boolean;
  readonly isClustered: boolean;
}

interface Publisher {
  readonly peer: Peer;
  readonly transport: Transport;
  readonly goodbye: Goodbye;
  readonly isRefused: boolean;
  /** Everything that the publisher sends before the ending. */
  text: string;
  count: number;
}

/** A message with so many deliveries uses up the time of a turn. */
const fanOut = 200;
/** The server stalls publishers when a receiver has three quarters of this pending. */
const maxPendingBytes = 16 * 1024 * 1024;
/** A backlog of so many large messages exceeds the buffers of the operating system. */
const backlogMessages = 400;
const slowReadMillis = 10;

/** A server with both gateways and leaf nodes needs one. An operator's JWT names its own. */
const systemAccount = "accounts { SYS {} }, system_account: SYS";

function linkBlocks(ports: Ports, tls: string, peerPort: number): string {
  const login = "authorization { timeout: 30 }";
  return [
    `cluster { name: c, ${at(ports.route)}, ${login}, routes: ["nats://127.0.0.1:${peerPort}"]\n${tls} }`,
    `gateway { name: c, ${at(ports.gateway)}, ${login}\n${tls} }`,
    `leafnodes { ${at(ports.leaf)}, ${login}, compression: off\n${tls} }`,
  ].join("\n");
}

class CellRun implements AsyncDisposable {
  readonly #cell: Cell;
  readonly #owned = new AsyncDisposableStack();
  readonly #waiting: Waiting;
  readonly #hasJetStream: boolean;
  readonly #site: Site;
  readonly #neighbour: Site | null;
  readonly #publishers: Publisher[] = [];
  readonly #expected: Expectation[] = [];
  /** The number of messages that each stream must have in the end. */
  readonly #stored: Map<string, number> = new Map();

  constructor(cell: Cell) {
    const { profile, isEmbedded, isClustered, state } = cell;
    this.#cell = cell;
    this.#waiting = this.#owned.use(waitingFor(state));
    // The election of a meta leader takes long, so a cluster has one only for MQTT or a stream.
    const hasJetStream = !isClustered || state === "stream backlog" || hasAllListeners(profile);
    this.#hasJetStream = hasJetStream && this.#waiting.hasJetStream;
    const system = state === "account lookup" ? "" : systemAccount;
    const isFilled = state === "full receiver" && cell.ending === "peers";
    const limit = isFilled ? `max_pending: ${maxPendingBytes}` : "";
    const siteOf = (name: string, other: () => Site | null): Site =>
      new Site(name, {
        profile,
        isEmbedded: isEmbedded && name === "a",
        hasJetStream,
        config: [this.#waiting.config, system, limit].join("\n"),
        links: (ports, tls) =>
          isClustered ? linkBlocks(ports, tls, other()?.ports.route ?? 0) : "",
      });
    this.#site = this.#owned.use(siteOf("a", () => this.#neighbour));
    this.#neighbour = this.#owned.use(isClustered ? siteOf("b", () => this.#site) : null);
  }

  async run(): Promise<string[]> {
    const { ending } = this.#cell;
    // An embedded server's start can block this process, which also serves the account lookups.
    await this.#neighbour?.start();
    await this.#site.start();
    await Promise.all([this.#site.untilHealthy(), this.#neighbour?.untilHealthy()]);
    const faults = ending === "peers" ? await this.#endPeers() : await this.#endServer(ending);
    const all = [...faultsOf(this.#expected), ...faults, ...(await this.#storeFaults())];
    return all.length === 0 ? [] : [...all, ...this.#site.losses()];
  }

  // --- the endings

  async #endPeers(): Promise<string[]> {
    const { state } = this.#cell;
    const site = this.#site;
    const observer = await this.#connect("observer");
    await observer.subscribe("data.>");
    await observer.subscribe("will.>");
    await this.#prepareState();
    await this.#openPublishers();
    await this.#prepareBursts();
    for (const { peer, count, goodbye, isRefused } of this.#publishers) {
      const wills = Number(peer.protocol === "MQTT" && goodbye !== "DISCONNECT" && !isRefused);
      this.#expected.push(
        { receiver: observer, subject: `data.${peer.name}`, count },
        { receiver: observer, subject: `will.${peer.name}`, count: wills },
      );
    }
    await this.#observeNeighbour();
    if (state === "full receiver") {
      await this.#fill(observer);
    }
    site.freeze();
    for (const { peer, text, goodbye } of this.#publishers) {
      peer.line.send(text + peer.subscription(`own.${peer.name}`));
      peer.end(goodbye);
    }
    site.thaw();
    this.#waiting.release?.();
    const leftovers = await this.#leftovers();
    observer.line.resume();
    await untilReceived(this.#expected);
    await observer.flush();
    return leftovers;
  }

  /** Lame duck mode closes the oldest connections first, so the publishers connect first. */
  async #endServer(ending: ServerEnding): Promise<string[]> {
    const site = this.#site;
    await this.#openPublishers();
    await this.#prepareState();
    await this.#prepareBursts();
    const receivers = await this.#openReceivers();
    await this.#observeNeighbour();
    const hasBacklog = this.#cell.state === "full receiver";
    for (const receiver of hasBacklog ? receivers : []) {
      receiver.line.pause();
    }
    if (!hasBacklog) {
      site.freeze();
    }
    for (const { peer, text } of this.#publishers) {
      peer.line.send(text);
    }
    await Promise.all(this.#publishers.map(({ peer }) => hasBacklog && peer.flush()));
    const exited = site.end(ending);
    site.thaw();
    this.#waiting.release?.();
    const reading = receivers.map((receiver) => hasBacklog && readAfterClose(site, receiver));
    const [code] = await Promise.all([exited, ...reading]);
    await waitUntil("the ends", () => receivers.every(({ line }) => line.isClosed), patienceMillis);
    await untilReceived(this.#expected);
    if (this.#hasJetStream) {
      await site.start();
      await site.untilHealthy();
    }
    return code === 0 ? [] : [`the server exited with ${code}`];
  }

  // --- the peers

  async #open(name: string, transport: Transport, site = this.#site): Promise<Peer> {
    const peer = await openPeer(site, transport, name);
    this.#owned.use(peer.line);
    return peer;
  }

  async #connect(name: string, transport = clientPort, site = this.#site): Promise<Peer> {
    const peer = await this.#open(name, transport, site);
    peer.line.send(peer.greeting(this.#waiting.observer));
    await peer.flush();
    return peer;
  }

  get #transports(): readonly Transport[] {
    const hasLinks = this.#cell.isClustered && this.#waiting.appliesToLinks;
    return transportsOf(this.#site).filter((transport) => hasLinks || !isLink(transport));
  }

  async #openPublishers(): Promise<void> {
    const { profile, ending } = this.#cell;
    const { publisher, refusedLogin } = this.#waiting;
    // The cluster dials the address that a route claims.
    const linkPort = this.#owned.use(new HeldPorts()).takeClosing();
    const add = async (transport: Transport, goodbye: Goodbye, login: Login): Promise<void> => {
      const isRefused = login === refusedLogin;
      const name = `${transport.name}-${isRefused ? "refused" : goodbye.replace(" ", "_")}`;
      const peer = await this.#open(name, transport);
      const text = peer.greeting(login, linkPort);
      const isEager = refusedLogin !== null;
      this.#publishers.push({
        peer,
        transport,
        goodbye,
        isRefused,
        text: isEager ? text : "",
        count: 0,
      });
      if (!isEager && text !== "") {
        peer.line.send(text);
        await peer.flush();
      }
    };
    await Promise.all(
      this.#transports.flatMap((transport) => {
        const goodbyes = goodbyesOf(profile, transport).slice(ending === "peers" ? 0 : -1);
        return [
          ...goodbyes.map((goodbye) => add(transport, goodbye, publisher)),
          refusedLogin && add(transport, goodbyes.at(-1) ?? "FIN", refusedLogin),
        ];
      }),
    );
  }

  /** Each client transport receives its own messages, and the client port those of the others. */
  async #openReceivers(): Promise<Peer[]> {
    const receivers = new Map<Transport, Peer>();
    for (const transport of this.#transports) {
      if (transport.protocol === "NATS" || transport.protocol === "MQTT") {
        receivers.set(transport, await this.#connect(`to-${transport.name}`, transport));
      }
    }
    for (const { peer, transport, count } of this.#publishers) {
      const receiver = required(
        receivers.get(transport) ?? receivers.get(clientPort),
        "a receiver",
      );
      await receiver.subscribe(`data.${peer.name}`);
      this.#expected.push({ receiver, subject: `data.${peer.name}`, count });
    }
    return [...receivers.values(), ...(await this.#openEventStream())];
  }

  /** An event stream ends before other clients do, so it is promised only its backlog. */
  async #openEventStream(): Promise<Peer[]> {
    const http = this.#transports.find(({ protocol }) => protocol === "HTTP");
    const source = this.#publishers.find(({ transport }) => transport === clientPort);
    if (http === undefined || source === undefined || this.#cell.state !== "full receiver") {
      return [];
    }
    const receiver = await this.#connect("to-http", http);
    const subject = `data.${source.peer.name}`;
    await receiver.subscribe(subject);
    const newest =
      JSON.stringify(await this.#site.page("/connz"))
        .split('"cid":')
        .at(-1) ?? "";
    receiver.logMark = `id:${Number.parseInt(newest, 10)} `;
    this.#expected.push({ receiver, subject, count: source.count });
    return [receiver];
  }

  /** A server passes the messages of its clients on to its route peer. */
  async #observeNeighbour(): Promise<void> {
    if (this.#neighbour === null) {
      return;
    }
    const receiver = await this.#connect("neighbour", clientPort, this.#neighbour);
    for (const { peer, count } of this.#publishers.filter(({ transport }) => !isLink(transport))) {
      await receiver.subscribe(`data.${peer.name}`);
      this.#expected.push({ receiver, subject: `data.${peer.name}`, count });
    }
    await receiver.subscribe("probe");
    await untilReached(await this.#connect("prober"), receiver).then((prober) => prober.end("FIN"));
  }

  // --- the states

  async #prepareState(): Promise<void> {
    await this.#waiting.serve?.(() => this.#connect("service"));
    if (this.#cell.state === "turn budget") {
      const crowd = await this.#connect("crowd");
      crowd.line.send(Array.from({ length: fanOut }, (_, sid) => `SUB data.> ${sid}\r\n`).join(""));
      await crowd.flush();
      crowd.line.onText = (): void => {
        crowd.line.text = "";
      };
    }
  }

  /** Stops the receiver, and fills its backlog up to where the server stalls publishers. */
  async #fill(receiver: Peer): Promise<void> {
    const filler = await this.#connect("filler");
    receiver.line.pause();
    const isFull = async (): Promise<boolean> => {
      filler.line.send(filler.burst("data.filler", 32, largeBytes));
      await filler.flush();
      const pending = JSON.stringify(await this.#site.page("/connz?sort=pending&limit=1"));
      return Number(/"pending_bytes":(\d+)/.exec(pending)?.[1]) >= (maxPendingBytes * 3) / 4;
    };
    await waitUntil("a full receiver", isFull, patienceMillis, 0);
  }

  /** With JetStream, the last message of each NATS client acknowledges a job. */
  async #prepareBursts(): Promise<void> {
    const { ending, state } = this.#cell;
    const { count, size } = this.#waiting.burst(this.#publishers.length);
    const needsBacklog = ending !== "peers" && state === "full receiver";
    const api = this.#hasJetStream ? await this.#connectApi() : null;
    if (api !== null) {
      await this.#addStream(api, "JOBS", { subjects: ["job"], retention: "workqueue" }, 0);
      const config = { durable_name: "worker", ack_policy: "explicit", ack_wait: 600e9 };
      await api.request("$JS.API.CONSUMER.CREATE.JOBS.worker", { stream_name: "JOBS", config });
    }
    for (const publisher of this.#publishers) {
      const { peer, isRefused, transport } = publisher;
      const subject = `data.${peer.name}`;
      const usual = needsBacklog && !isLink(transport) ? backlogMessages : count;
      const sent = peer.protocol === "HTTP" ? 1 : usual;
      publisher.count = isRefused ? 0 : sent;
      publisher.text += peer.burst(subject, sent, size);
      if (api !== null && state === "stream backlog") {
        await this.#addStream(api, peer.name, { subjects: [subject] }, sent);
      }
      if (api !== null && peer.protocol === "NATS" && !isRefused) {
        await api.request("job");
        const { reply } = await api.request("$JS.API.CONSUMER.MSG.NEXT.JOBS.worker");
        publisher.text += peer.publication(reply, "+ACK");
      }
    }
    api?.end("FIN");
  }

  async #connectApi(): Promise<Peer> {
    const api = await this.#connect("api");
    await api.subscribe("_INBOX.api");
    return api;
  }

  async #addStream(api: Peer, name: string, config: object, messages: number): Promise<void> {
    const placement = this.#cell.isClustered ? { tags: [this.#site.name] } : undefined;
    const isCreated = async (): Promise<boolean> => {
      const request = { name, placement, ...config };
      const { body } = await api.request(`$JS.API.STREAM.CREATE.${name}`, request);
      return JSON.parse(body).error === undefined;
    };
    await waitUntil(`the stream ${name}`, isCreated, patienceMillis, 100);
    this.#stored.set(name, messages);
  }

  // --- what remains

  async #storeFaults(): Promise<string[]> {
    const faults: string[] = [];
    const api = this.#stored.size > 0 ? await this.#connectApi() : null;
    for (const [name, wanted] of this.#stored) {
      let found: unknown;
      const isRight = async (): Promise<boolean> => {
        const reply = await api?.request(`$JS.API.STREAM.INFO.${name}`);
        found = JSON.parse(reply?.body ?? "{}").state?.messages;
        return found === wanted;
      };
      await waitUntil(name, isRight, faults.length > 0 ? 0 : 10_000, 50).catch(() =>
        faults.push(`the stream ${name} has ${found} messages instead of ${wanted}`),
      );
    }
    return faults;
  }

  /** The server must have closed every publisher's socket, and list neither it nor its subject. */
  async #leftovers(): Promise<string[]> {
    const remaining = async (): Promise<string[]> => {
      const pages = ["/connz?auth=1", "/leafz", "/routez", "/gatewayz", "/subsz?subs=1"];
      const listed = JSON.stringify(await Promise.all(pages.map((one) => this.#site.page(one))));
      const isLeft = ({ peer }: Publisher): boolean =>
        !peer.line.isClosed ||
        [peer.name, `own.${peer.name}`].some((one) => listed.includes(`"${one}"`));
      return this.#publishers.filter(isLeft).map(({ peer }) => `${peer.name} remains connected`);
    };
    const isClean = async (): Promise<boolean> => (await remaining()).length === 0;
    return await waitUntil("the closes", isClean, 10_000, 50).then(() => [], remaining);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#owned.disposeAsync();
  }
}

/** Resolves to the sender when its messages on the subject reach the receiver. */
export async function untilReached(sender: Peer, receiver: Peer, subject = "probe"): Promise<Peer> {
  const isReached = (): boolean => {
    sender.line.send(sender.publication(subject, "0"));
    return receiver.received.has(subject);
  };
  await waitUntil("the subscription interest", isReached, patienceMillis, 20);
  return sender;
}

/**
 * The receiver begins to read when the server has closed its connection. It keeps sending, which
 * causes a reset if the server closes the socket too early.
 */
async function readAfterClose(site: Site, receiver: Peer): Promise<void> {
  await site.untilClosed(receiver);
  receiver.onMessage = ({ body }): void => {
    site.freezeForTurn();
    if (Number.parseInt(body, 10) % 10 === 0) {
      receiver.ping();
    }
  };
  receiver.line.readSlowly(() => slowReadMillis);
}

/** Returns the faults. */
export async function runCell(cell: Cell): Promise<string[]> {
  await using run = new CellRun(cell);
  return await run.run();
}
