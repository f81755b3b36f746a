// Provides a broker on either fabric with a fake environment: sockets that record their output, a
// clock and timers that the test advances, and a counter as the random source. Nothing waits for
// real time.

import { readFileSync } from "node:fs";
import { AccountRegistry } from "../../../src/accounts/account-registry.ts";
import { Authenticator } from "../../../src/auth/authenticator.ts";
import { MemoryBudget } from "../../../src/base/memory-budget.ts";
import { Broker } from "../../../src/broker/broker.ts";
import type { ConnectionOrigin } from "../../../src/broker/connection/connection-origin.ts";
import { brokerLimitsOf } from "../../../src/broker/session/session-deps.ts";
import { defaultOptions, type Options } from "../../../src/config/options/options.ts";
import { bunMlDsa } from "../../../src/host/crypto/bun-ml-dsa.ts";
import type { Crypto, MlDsa } from "../../../src/ports/crypto.ts";
import type { Log } from "../../../src/ports/log.ts";
import type { Socket, SocketHandlers } from "../../../src/ports/network.ts";
import type { Random } from "../../../src/ports/random.ts";
import { emptyServerInfo, type ServerInfo } from "../../../src/protocol/server-info.ts";
import type { Fabric } from "../../../src/wasm/fabric.ts";
import { WasmFabric } from "../../../src/wasm/wasm-fabric.ts";
import { PlainFabric } from "../../reference/plain-fabric.ts";
import { rejectAssertion } from "../../simulation/host/keeping-log.ts";
import { SimulatedTime } from "../../simulation/host/simulated-time.ts";
import { PlayedSecurity } from "./played-security.ts";

const encoder = new TextEncoder();
const latin1 = new TextDecoder("latin1");

let compiled: WebAssembly.Module | null = null;

function wasmModule(): WebAssembly.Module {
  const path = new URL("../../../wasm/fabric.wasm", import.meta.url);
  compiled ??= new WebAssembly.Module(readFileSync(path));
  return compiled;
}

/** Suites run on each fabric, because both must behave alike. */
export const fabrics: readonly (readonly [string, () => Fabric])[] = [
  ["the plain fabric", (): Fabric => new PlainFabric(1)],
  ["the WASM fabric", (): Fabric => new WasmFabric(wasmModule(), 1)],
];

export class CountingRandom implements Random {
  #next = 0;

  bytes(length: number): Uint8Array {
    return Uint8Array.from({ length }, () => this.below(256));
  }

  below(bound: number): number {
    this.#next += 1;
    return this.#next % bound;
  }
}

export class KeptLog implements Log {
  isDebug = true;
  isTrace = false;
  readonly lines: string[] = [];

  notice(text: string): void {
    this.lines.push(`INF ${text}`);
  }
  warn(text: string): void {
    this.lines.push(`WRN ${text}`);
  }
  error(text: string): void {
    this.lines.push(`ERR ${text}`);
    rejectAssertion(text);
  }
  fatal(text: string): void {
    this.lines.push(`FTL ${text}`);
  }
  debug(text: string): void {
    this.lines.push(`DBG ${text}`);
  }
  trace(text: string): void {
    this.lines.push(`TRC ${text}`);
  }

  has(part: string): boolean {
    return this.lines.some((line) => line.includes(part));
  }
}

/** The one password whose hash this crypto knows, and its hash. */
export const slowPassword = "slow";
export const slowHash: string = `$2a$04$${"a".repeat(53)}`;

/** A fake Crypto that completes password hash comparisons when the test says so. */
class PlayedCrypto implements Crypto {
  readonly mlDsa: MlDsa = bunMlDsa;
  readonly #waiting: (() => void)[] = [];

  verifyBcrypt(password: Uint8Array, hash: string): Promise<boolean> {
    const isRight = hash === slowHash && latin1.decode(password) === slowPassword;
    return new Promise((resolve) => {
      this.#waiting.push(() => resolve(isRight));
    });
  }

  async finishBcrypt(): Promise<void> {
    do {
      for (const finish of this.#waiting.splice(0)) {
        finish();
      }
      // Lets the dependent promises settle, which may request further checks.
      for (let step = 0; step < 30; step++) {
        await Promise.resolve();
      }
    } while (this.#waiting.length > 0);
  }

  verifyEd25519(): boolean {
    return false;
  }
  signEd25519(): Uint8Array {
    return new Uint8Array(64);
  }
  ed25519PublicKey(): Uint8Array {
    return new Uint8Array(32);
  }
  sha256(bytes: Uint8Array): Uint8Array {
    return new Uint8Array(Bun.SHA256.hash(bytes).buffer);
  }
  keyedDigest(bytes: Uint8Array): Uint8Array {
    return this.sha256(bytes);
  }

  equalInConstantTime(a: Uint8Array, b: Uint8Array): boolean {
    return a.length === b.length && a.every((byte, at) => byte === b[at]);
  }
}

let nextPort = 40_000;

/**
 * The server's end of a fake connection. It records the server's output and limits how much can be
 * written before a drain.
 */
export class FakeSocket implements Socket {
  readonly kind: Socket["kind"];
  readonly remoteAddress = "127.0.0.1";
  readonly remotePort: number;
  readonly localAddress = "127.0.0.1";
  readonly localPort = 4222;
  /** How many more bytes the kernel accepts. */
  room: number = Number.POSITIVE_INFINITY;
  isPaused = false;
  isShutDown = false;
  /** The reason that the server gave for closing, or null while the connection is open. */
  endReason: string | null = null;
  isEnded = false;
  isReset = false;
  isClosed = false;
  writes = 0;
  handlers: SocketHandlers | null = null;
  readonly #written: Uint8Array[] = [];
  #wantsDrain = false;

  constructor(kind: Socket["kind"] = "tcp") {
    this.kind = kind;
    this.remotePort = nextPort;
    nextPort += 1;
  }

  write(bytes: Uint8Array, offset: number, length: number): number {
    if (length <= 0) {
      throw new Error("an empty write cannot be told from a full socket");
    }
    if (this.isClosed || this.isShutDown) {
      return -1;
    }
    this.writes += 1;
    const taken = Math.min(length, this.room);
    this.room -= taken;
    this.#wantsDrain = taken < length;
    if (taken > 0) {
      this.#written.push(bytes.slice(offset, offset + taken));
    }
    return taken;
  }

  pause(): void {
    this.isPaused = true;
  }
  resume(): void {
    this.isPaused = false;
  }
  shutdown(reason = ""): void {
    this.isShutDown = true;
    this.endReason ??= reason;
  }
  end(reason = ""): void {
    this.isEnded = true;
    this.endReason ??= reason;
    this.hangUp();
  }
  terminate(): void {
    this.isReset = true;
    this.hangUp();
  }
  redirect(handlers: SocketHandlers): void {
    this.handlers = handlers;
  }

  /** Simulates the closing of the connection, by the peer or after the server ended it. */
  hangUp(error?: Error): void {
    if (!this.isClosed) {
      this.isClosed = true;
      this.handlers?.close(error);
    }
  }

  /**
   * Simulates the peer reading this many bytes, and notifies the server if it is waiting for a
   * drain.
   */
  makeRoom(bytes: number): void {
    this.room += bytes;
    if (this.#wantsDrain && this.room > 0) {
      this.#wantsDrain = false;
      this.handlers?.drain();
    }
  }

  /** All that was written since the last call. */
  take(): string {
    return latin1.decode(this.takeBytes());
  }

  takeBytes(): Uint8Array {
    return Buffer.concat(this.#written.splice(0));
  }
}

/** A fake client that the test controls. */
export class FakeClient {
  readonly socket: FakeSocket;
  readonly #time: SimulatedTime;
  readonly info: string;

  constructor(
    broker: Broker,
    time: SimulatedTime,
    socket: FakeSocket,
    origin: ConnectionOrigin | null = null,
  ) {
    this.socket = socket;
    this.#time = time;
    socket.handlers = broker.accept(socket, origin);
    time.turn();
    this.info = socket.take();
  }

  /** Sends the text, ends the turn, and returns the server's output. */
  say(text: string): string {
    this.sayOnly(text);
    this.#time.turn();
    return this.socket.take();
  }

  /** Sends the text without ending the turn. */
  sayOnly(text: string): void {
    this.socket.handlers?.data(bytesOf(text));
  }

  /** Returns the server's output since the last call. */
  hear(): string {
    this.#time.turn();
    return this.socket.take();
  }

  connect(options: object = {}): string {
    const fields = { verbose: false, pedantic: false, ...options };
    return this.say(`CONNECT ${JSON.stringify(fields)}\r\n`);
  }
}

export function bytesOf(text: string): Uint8Array {
  return encoder.encode(text);
}

export interface Rig {
  readonly broker: Broker;
  readonly fabric: Fabric;
  readonly time: SimulatedTime;
  readonly log: KeptLog;
  readonly crypto: PlayedCrypto;
  readonly options: Options;
  readonly accounts: AccountRegistry;
  readonly serverInfo: ServerInfo;
  readonly security: PlayedSecurity;
  /** Returns a client that has been accepted and sent INFO. */
  client(kind?: Socket["kind"], origin?: ConnectionOrigin): FakeClient;
}

export function openRig(makeFabric: () => Fabric, changes: Partial<Options> = {}): Rig {
  const options: Options = { ...defaultOptions, ...changes };
  const time = new SimulatedTime();
  const log = new KeptLog();
  const random = new CountingRandom();
  const crypto = new PlayedCrypto();
  const registry = AccountRegistry.build(options, random);
  if (!registry.ok) {
    throw new Error(registry.refusal.join("; "));
  }
  const accounts = registry.value;
  const fabric = makeFabric();
  const serverInfo: ServerInfo = {
    ...emptyServerInfo,
    serverId: "NTEST",
    serverName: "test",
    version: "2.14.0",
    go: "bun",
    host: "0.0.0.0",
    port: 4222,
  };
  const security = new PlayedSecurity();
  const broker = new Broker({
    fabric,
    clock: time,
    timers: time,
    random,
    crypto,
    log,
    limits: brokerLimitsOf(options),
    memoryBudget: new MemoryBudget(options.memoryBudget ?? undefined),
    accounts,
    authenticator: new Authenticator(options, crypto),
    security,
    serverInfo,
  });
  return {
    broker,
    fabric,
    time,
    log,
    crypto,
    options,
    accounts,
    serverInfo,
    security,
    client: (kind, origin) => new FakeClient(broker, time, new FakeSocket(kind), origin),
  };
}
