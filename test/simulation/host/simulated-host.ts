// Implements the host interfaces for one process on a simulated machine. When the process ends, its
// timers stop, its sockets are closed or abandoned, and its disk stops responding.

import { refused } from "../../../src/base/result.ts";
import { Scheduler } from "../../../src/base/scheduler.ts";
import { NetworkError } from "../../../src/base/server-error.ts";
import { BunCompression } from "../../../src/host/bun-host.ts";
import { BunBoxes, BunCiphers } from "../../../src/host/crypto/bun-ciphers.ts";
import { BunCrypto } from "../../../src/host/crypto/bun-crypto.ts";
import { openJwkSet } from "../../../src/host/crypto/jose-keys.ts";
import { openPipe } from "../../../src/host/network/in-process-network.ts";
import { checksumModule, fabricModule } from "../../../src/host/wasm-modules.ts";
import type { Clock } from "../../../src/ports/clock.ts";
import type { Host, ProcessInfo } from "../../../src/ports/host.ts";
import type { HttpClient } from "../../../src/ports/http-client.ts";
import type { Memory } from "../../../src/ports/memory.ts";
import type { Pipe, Socket } from "../../../src/ports/network.ts";
import type { ObjectStores } from "../../../src/ports/object-store.ts";
import type { Timers } from "../../../src/ports/timers.ts";
import type { Tls } from "../../../src/ports/tls.ts";
import type { Websockets } from "../../../src/ports/websocket.ts";
import { KeepingLog } from "./keeping-log.ts";
import type { SimulatedDisk } from "./simulated-disk.ts";
import { SimulatedHttp } from "./simulated-http.ts";
import type { ProcessNetwork, SimulatedNetwork } from "./simulated-network.ts";
import type { SimulatedObjectStore } from "./simulated-object-store.ts";
import type { SimulatedRandom } from "./simulated-random.ts";
import type { SimulatedScheduler } from "./simulated-scheduler.ts";
import type { SimulatedTime } from "./simulated-time.ts";

const pageBytes = 4096;

const noHttpClient: HttpClient = {
  get: () => Promise.reject(new Error("nobody answers HTTP here")),
};

/**
 * The clock and timers of one process. The timers end with the process, and the wall clock is that
 * of the machine.
 */
export class ProcessTime implements Clock, Timers {
  readonly scheduler: Scheduler = new Scheduler(this, this);
  readonly #time: SimulatedTime;
  readonly #scheduler: SimulatedScheduler;
  readonly #wallOffset: () => number;
  #isOver = false;

  constructor(time: SimulatedTime, scheduler: SimulatedScheduler, wallOffset: () => number) {
    this.#time = time;
    this.#scheduler = scheduler;
    this.#wallOffset = wallOffset;
  }

  end(): void {
    this.#isOver = true;
  }

  wallMillis(): number {
    return this.#time.wallMillis() + this.#wallOffset();
  }

  wallNanos(): bigint {
    return this.#time.wallNanos() + BigInt(this.#wallOffset()) * 1_000_000n;
  }

  monotonicMillis(): number {
    return this.#scheduler.monotonicMillis();
  }

  after(millis: number, action: () => void): Disposable {
    return this.#scheduler.after(millis, () => this.#do(action));
  }

  every(millis: number, action: () => void): Disposable {
    const repeated = this.#scheduler.every(millis, () => {
      if (this.#isOver) {
        repeated[Symbol.dispose]();
      } else {
        action();
      }
    });
    return repeated;
  }

  endOfTurn(action: () => void): void {
    this.#scheduler.endOfTurn(() => this.#do(action));
  }

  #do(action: () => void): void {
    if (!this.#isOver) {
      action();
    }
  }
}

/** Imitates the operating system's handling of memory pages, without a memory limit. */
const memory: Memory = {
  release: (bytes, offset, length) => {
    const start = Math.ceil((bytes.byteOffset + offset) / pageBytes) * pageBytes;
    const end = Math.floor((bytes.byteOffset + offset + length) / pageBytes) * pageBytes;
    if (end > start) {
      bytes.fill(0, start - bytes.byteOffset, end - bytes.byteOffset);
    }
  },
  prepare: () => undefined,
  preferLargePages: () => undefined,
  collect: () => Bun.gc(true),
  // A real collection would stop every server of the simulation, and changes nothing they can
  // observe.
  collectInBackground: () => undefined,
  collectYoung: () => undefined,
  copy: (from, start, end, into, place) => into.set(from.subarray(start, end), place),
};

const websockets: Websockets = {
  serve: ({ host, port }) => {
    const text = `listen tcp ${host}:${port}: websockets are not simulated`;
    throw new NetworkError("ENOTSUP", text);
  },
  ask: () => {
    throw new NetworkError("ENOTSUP", "websockets are not simulated");
  },
};

/**
 * Verifies passwords on the simulation's thread, so that the result arrives at a deterministic
 * time.
 */
export function simulatedCrypto(): BunCrypto {
  return new BunCrypto((password, hash) =>
    Promise.resolve(Bun.password.verifySync(password, hash, "bcrypt")),
  );
}

export interface SimulatedHostDeps {
  readonly address: string;
  readonly pid: number;
  readonly time: SimulatedTime;
  readonly wallOffset: () => number;
  readonly random: SimulatedRandom;
  readonly network: SimulatedNetwork;
  readonly disk: SimulatedDisk;
  readonly objectStore: SimulatedObjectStore;
  readonly environment: Readonly<Record<string, string>>;
}

/** Simulated connections are not encrypted, so a configuration that requires TLS is rejected. */
const noTls: Tls = {
  loadOcsp: () => Promise.reject(new Error("simulated machines have no TLS")),
  examine: () => refused("simulated machines have no TLS"),
  secure: () => {
    throw new Error("simulated machines have no TLS");
  },
};

export class SimulatedHost implements Host {
  readonly clock: ProcessTime;
  readonly timers: ProcessTime;
  readonly random: SimulatedRandom;
  readonly network: ProcessNetwork;
  readonly disk: SimulatedDisk;
  readonly http: SimulatedHttp;
  /** A test replaces it to play an HTTP server. */
  httpClient: HttpClient = noHttpClient;
  readonly objectStores: ObjectStores;
  readonly process: ProcessInfo;
  readonly log: KeepingLog = new KeepingLog();
  readonly openPipe = (pipe: Pipe): Socket => openPipe(this.timers, pipe);
  readonly websockets: Websockets = websockets;
  readonly crypto: BunCrypto = simulatedCrypto();
  readonly tls: Tls = noTls;
  readonly ciphers: BunCiphers = new BunCiphers();
  readonly boxes: BunBoxes = new BunBoxes();
  readonly openJwkSet: typeof openJwkSet = openJwkSet;
  readonly compression: BunCompression = new BunCompression();
  readonly memory: Memory = memory;
  readonly fabricModule: WebAssembly.Module = fabricModule();
  readonly checksumModule: WebAssembly.Module = checksumModule();
  readonly isAudited: boolean = true;
  /** Kept small so that many servers fit in one process. */
  readonly newSha256: Host["newSha256"] = () => new Bun.CryptoHasher("sha256");
  readonly xxh64 = (bytes: Uint8Array): bigint => Bun.hash.xxHash64(bytes);
  readonly fabricBytes: number = 2 ** 28;

  constructor(deps: SimulatedHostDeps) {
    const { address, pid, time, environment } = deps;
    this.clock = new ProcessTime(time, deps.network.station(address).scheduler, deps.wallOffset);
    this.timers = this.clock;
    this.random = deps.random;
    this.network = deps.network.portOf(address, this.timers);
    this.disk = deps.disk;
    this.http = new SimulatedHttp(this.network);
    this.objectStores = deps.objectStore.portOf(address, this.timers);
    this.process = {
      pid,
      executableName: "midge",
      runtime: "bun0.0.0",
      hostName: address,
      cores: 2,
      memoryBytes: 2 ** 33,
      residentBytes: () => 2 ** 26,
      cpuPercent: () => 0,
      cpuSeconds: () => 0,
      environment: (name) => environment[name],
    };
  }

  /** Ends the process. If the machine has lost power, its peers are not notified. */
  end(hasPower: boolean): void {
    this.clock.end();
    this.network.end(hasPower);
  }
}
