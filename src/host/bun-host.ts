// Bundles the Bun implementations of all ports into a `Host`.

import type { Compression, S2Codec } from "../ports/compression.ts";
import type { OpenJwkSet } from "../ports/crypto.ts";
import type { Hasher, Host } from "../ports/host.ts";
import type { Pipe, Socket } from "../ports/network.ts";
import type { ObjectStores } from "../ports/object-store.ts";
import type { Websockets } from "../ports/websocket.ts";
import { BunClock, BunTimers } from "./bun-clock.ts";
import { BunMemory, fabricBytesFor } from "./bun-memory.ts";
import { BunProcess } from "./bun-process.ts";
import { BunBoxes, BunCiphers } from "./crypto/bun-ciphers.ts";
import { BunCrypto } from "./crypto/bun-crypto.ts";
import { BunRandom } from "./crypto/bun-random.ts";
import { BunDisk } from "./disk/bun-disk.ts";
import { ConsoleLog } from "./logging/console-log.ts";
import { BunHttp } from "./network/bun-http.ts";
import { BunHttpClient } from "./network/bun-http-client.ts";
import { BunNetwork } from "./network/bun-network.ts";
import { openPipe } from "./network/in-process-network.ts";
import { loadJoseKeys, loadS3Bucket, loadWebsockets } from "./on-demand.ts";
import { requireSupportedRuntime } from "./runtime-version.ts";
import { BunTls } from "./tls/bun-tls.ts";
import { checksumModule, compressionModule, fabricModule } from "./wasm-modules.ts";
import { WasmS2 } from "./wasm-s2.ts";

const s3TimeoutMillis = 10_000;

export class BunHost implements Host {
  readonly clock: BunClock = new BunClock();
  readonly timers: BunTimers = new BunTimers();
  readonly random: BunRandom = new BunRandom();
  readonly network: BunNetwork = new BunNetwork();
  readonly openPipe = (pipe: Pipe): Socket => openPipe(this.timers, pipe);
  readonly websockets: Websockets = websocketsOnDemand();
  readonly disk: BunDisk = new BunDisk();
  readonly http: BunHttp = new BunHttp();
  readonly httpClient: BunHttpClient = new BunHttpClient();
  readonly objectStores: ObjectStores = {
    open: (settings) => {
      const { disk, clock } = this;
      const environment = (name: string): string | undefined => this.process.environment(name);
      const { S3Bucket } = loadS3Bucket();
      return new S3Bucket({ disk, clock, environment, timeoutMillis: s3TimeoutMillis }, settings);
    },
  };
  readonly crypto: BunCrypto = new BunCrypto();
  readonly tls: BunTls = new BunTls();
  readonly ciphers: BunCiphers = new BunCiphers();
  readonly boxes: BunBoxes = new BunBoxes();
  readonly openJwkSet: OpenJwkSet = (...args) => loadJoseKeys().openJwkSet(...args);
  readonly compression: Compression = new BunCompression();
  readonly memory: BunMemory = new BunMemory();
  readonly newSha256 = (): Hasher => new Bun.CryptoHasher("sha256");
  readonly xxh64 = (bytes: Uint8Array): bigint => Bun.hash.xxHash64(bytes);
  readonly process: BunProcess;
  readonly log: ConsoleLog;
  readonly fabricBytes: number;

  /**
   * `nameFromSource` is the program name to use when Bun runs the sources rather than the compiled
   * executable.
   */
  constructor(nameFromSource?: string) {
    requireSupportedRuntime();
    this.process = new BunProcess(nameFromSource);
    this.fabricBytes = fabricBytesFor(this.process.memoryBytes);
    const { pid, executableName: program, hostName: machine } = this.process;
    this.log = new ConsoleLog({ clock: this.clock, disk: this.disk, pid, program, machine });
  }

  get fabricModule(): WebAssembly.Module {
    return fabricModule();
  }

  get checksumModule(): WebAssembly.Module {
    return checksumModule();
  }
}

function websocketsOnDemand(): Websockets {
  let loaded: Websockets | null = null;
  const load = (): Websockets => (loaded ??= new (loadWebsockets().BunWebsockets)());
  return { ask: (...args) => load().ask(...args), serve: (...args) => load().serve(...args) };
}

const sharedS2: S2Codec = new WasmS2(compressionModule);

/**
 * Implements the compression port: gzip and zstd with Bun, and S2, which Bun lacks, with Midge's
 * own WASM module.
 */
export class BunCompression implements Compression {
  readonly s2: S2Codec = sharedS2;

  gzip(bytes: Uint8Array): Uint8Array {
    return Bun.gzipSync(new Uint8Array(bytes));
  }

  zstd(bytes: Uint8Array): Uint8Array {
    return Bun.zstdCompressSync(bytes);
  }

  unzstd(frame: Uint8Array): Uint8Array | null {
    try {
      const { buffer, byteOffset, length } = Bun.zstdDecompressSync(frame);
      // The `slice` of a Buffer would not copy.
      return new Uint8Array(buffer, byteOffset, length);
    } catch {
      return null;
    }
  }
}
