// Defines `Host`, the set of ports (interfaces to the environment) and compiled WASM modules from
// which a server is built.

import type { Clock } from "./clock.ts";
import type { Compression } from "./compression.ts";
import type { Boxes, Ciphers, Crypto, OpenJwkSet } from "./crypto.ts";
import type { Disk } from "./disk.ts";
import type { Http } from "./http.ts";
import type { HttpClient } from "./http-client.ts";
import type { AdjustableLog } from "./log.ts";
import type { Memory } from "./memory.ts";
import type { Network, Pipe, Socket } from "./network.ts";
import type { ObjectStores } from "./object-store.ts";
import type { Random } from "./random.ts";
import type { Timers } from "./timers.ts";
import type { Tls } from "./tls.ts";
import type { Websockets } from "./websocket.ts";

/** Computes the digest of data that arrives in parts. */
export interface Hasher {
  update(bytes: Uint8Array): void;
  digest(): Uint8Array;
}

/** The program's durable directory in the user's home. It may not exist yet. */
export interface StateDirectory {
  readonly path: string;
  readonly isWritable: boolean;
}

export interface Host {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly network: Network;
  /**
   * Opens an in-process connection and returns the end handled by `pipe.dial`. No handler except
   * `close` is called before it returns.
   */
  readonly openPipe: (pipe: Pipe) => Socket;
  readonly websockets: Websockets;
  readonly disk: Disk;
  readonly http: Http;
  readonly httpClient: HttpClient;
  readonly objectStores: ObjectStores;
  readonly crypto: Crypto;
  readonly newSha256: () => Hasher;
  readonly tls: Tls;
  readonly ciphers: Ciphers;
  readonly boxes: Boxes;
  readonly openJwkSet: OpenJwkSet;
  readonly compression: Compression;
  readonly log: AdjustableLog;
  readonly memory: Memory;
  readonly process: ProcessInfo;
  /** Only the command has it, so that an embedded server leaves the user's store alone. */
  readonly stateDirectory?: () => StateDirectory | null;
  /** The fabric module, compiled. */
  readonly fabricModule: WebAssembly.Module;
  /** The checksum module, compiled. */
  readonly checksumModule: WebAssembly.Module;
  /**
   * The runtime's XXH64 with seed 0. It gives the values of the checksum module, and can read any
   * memory.
   */
  readonly xxh64: (bytes: Uint8Array) => bigint;
  /**
   * The address space in bytes that a fabric reserves, which is the most memory it can ever use.
   */
  readonly fabricBytes: number;
  /** True if invariants are also checked where that is expensive. Only simulations set it. */
  readonly isAudited?: boolean;
}

/** Defines the interface for information about the server's process and machine. */
export interface ProcessInfo {
  readonly pid: number;
  readonly executableName: string;
  /** The abbreviated commit of the running code; "" or absent if it is unknown. */
  readonly commit?: string;
  /** The runtime and its version, as in "bun1.5.0". It takes the place of the Go version. */
  readonly runtime: string;
  readonly hostName: string;
  /** The same for all containers of a running kernel; "" or absent if it is unknown. */
  readonly bootId?: string;
  readonly cores: number;
  /** The machine's memory in bytes, or the process's memory limit if that is lower. */
  readonly memoryBytes: number;
  /** The current resident set size. */
  residentBytes(): number;
  /** The memory of JavaScript objects, including garbage but not the contents of buffers. */
  heapBytes?(): number;
  /**
   * The memory that counts towards the limit and that the system cannot take back: the resident
   * pages that belong to no file, and the socket buffers that the cgroup is charged for. Null or
   * absent if the system does not report it.
   */
  memoryUse?(): { readonly privateBytes: number; readonly socketBytes: number } | null;
  /**
   * Recent CPU use as a percentage of one core, measured since an earlier call at least half a
   * second ago.
   */
  cpuPercent(): number;
  /** CPU time used since the process started, summed over all cores. */
  cpuSeconds(): number;
  /**
   * The total time in which this thread was ready to run, but had no CPU. Absent or 0 if the system
   * does not report it.
   */
  starvedMillis?(): number;
  /**
   * Records a CPU profile in the pprof format, compressed with gzip. Rejects, for
   * example while another is being recorded. Absent if the runtime has no profiler.
   */
  profileCpu?(millis: number): Promise<Uint8Array>;
  /** The limit on the address space in bytes (`ulimit -v`). Null or absent if there is none. */
  addressSpaceLimit?(): number | null;
  /** The minutes that the log adds to UTC at this instant. Absent if the local zone is UTC. */
  readonly localOffsetMinutes?: (wallMillis: number) => number;
  environment(name: string): string | undefined;
}
