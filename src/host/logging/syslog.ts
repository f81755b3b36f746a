// Sends log lines to a local or remote syslog in the format of Go's log/syslog, so that existing
// filters keep working. Sending never blocks: lines that cannot be sent are dropped.

import { FFIType, type Pointer, ptr } from "bun:ffi";
import { createSocket, type Socket as DatagramSocket } from "node:dgram";
import { closeSync } from "node:fs";
import { connect, isIPv6, type Socket } from "node:net";
import { constants } from "node:os";
import { DiskError, failureOf } from "../../base/server-error.ts";
import { utf8Bytes } from "../../base/text.ts";
import { parseSyslogAddress, type SyslogAddress } from "../../formats/syslog-address.ts";
import { cFunctions, errnoReader } from "../c-library.ts";
import { diskFailure } from "../disk/disk-failure.ts";
import { system } from "../system/system.ts";
import { localOffsetMinutes } from "./local-time.ts";
import { writeToStandardError } from "./pipe-writer.ts";

/** Severity codes from RFC 5424. */
export type Severity = 2 | 3 | 4 | 5 | 7;

const daemon = 3 << 3;
/** nats-server sets no facility for remote syslog. */
const noFacility = 0;
/** The usual paths of the local syslog socket. */
const localPaths: readonly string[] = ["/dev/log", "/var/run/syslog", "/var/run/log"];
const maxWaitingLines = 1000;
const maxWaitingBytes = 1024 * 1024;
const reconnectMillis = 1000;
const months = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split(" ");

interface Sender extends Disposable {
  send(line: string): void;
}

export interface SyslogNames {
  readonly program: string;
  readonly pid: number;
  readonly machine: string;
}

/** AF_UNIX and SOCK_DGRAM are the same on Linux and macOS. */
const unixFamily = 1;
const datagrams = 2;
/** MSG_DONTWAIT, so that a stalled receiver does not block the server. */
const dontWait = system.dontWaitFlag;
const maxPathBytes = 104;

interface Calls {
  socket(family: number, type: number, protocol: number): number;
  connect(descriptor: number, address: Pointer, length: number): number;
  send(descriptor: number, bytes: Pointer, length: number, flags: number): number;
  errno(): number;
}

let found: Calls | undefined;

export class Syslog implements Disposable {
  readonly #names: SyslogNames;
  readonly #sender: Sender;
  readonly #isLocal: boolean;

  /**
   * `address` null is the local syslog. Throws DiskError if that, or a configured Unix socket,
   * cannot be reached.
   */
  constructor(address: string | null, names: SyslogNames, paths: readonly string[] = localPaths) {
    this.#names = names;
    this.#isLocal = address === null;
    this.#sender = address === null ? localSender(paths) : remoteSender(address);
  }

  write(severity: Severity, text: string, wallMillis: number): void {
    const { program, pid, machine } = this.#names;
    const body = `${program}[${pid}]: ${text}\n`;
    this.#sender.send(
      this.#isLocal
        ? `<${daemon | severity}>${shortTime(wallMillis)} ${body}`
        : `<${noFacility | severity}>${fullTime(wallMillis)} ${machine} ${body}`,
    );
  }

  [Symbol.dispose](): void {
    this.#sender[Symbol.dispose]();
  }
}

function localSender(paths: readonly string[]): Sender {
  for (const path of paths) {
    let opened: UnixDatagrams | null = null;
    const failure = failureOf(() => {
      opened = new UnixDatagrams(path);
    });
    if (failure === null) {
      return new LocalSender(path, opened);
    }
  }
  throw new DiskError(
    "ENOENT",
    `no local syslog found: cannot connect to any of ${paths.join(", ")}`,
  );
}

/**
 * Reconnects to the same path after a failed send, because the syslog daemon may have restarted.
 */
class LocalSender implements Sender {
  readonly #path: string;
  #socket: UnixDatagrams | null;

  constructor(path: string, socket: UnixDatagrams | null) {
    this.#path = path;
    this.#socket = socket;
  }

  send(line: string): void {
    const bytes = utf8Bytes(line);
    if (this.#socket?.send(bytes) !== true) {
      this[Symbol.dispose]();
      failureOf(() => {
        this.#socket = new UnixDatagrams(this.#path);
        this.#socket.send(bytes);
      });
    }
  }

  [Symbol.dispose](): void {
    this.#socket?.[Symbol.dispose]();
    this.#socket = null;
  }
}

function remoteSender(text: string): Sender {
  const address = parseSyslogAddress(text);
  if (address === null) {
    throw new DiskError("EINVAL", `${text} is not a valid syslog address`);
  }
  if (address.network === "udp") {
    return new DatagramSender(address.host, address.port);
  }
  if (address.network === "unix") {
    try {
      return new LocalSender(address.path, new UnixDatagrams(address.path));
    } catch (failure) {
      // EPROTOTYPE says that a stream socket is there. Any other error means that no log line would
      // ever arrive.
      if (!(failure instanceof DiskError && failure.code === "EPROTOTYPE")) {
        throw failure;
      }
    }
  }
  return new StreamSender(address);
}

class DatagramSender implements Sender {
  readonly #socket: DatagramSocket;
  /** Lines queued until the host name has been resolved; null afterwards. */
  #waiting: string[] | null = [];

  constructor(host: string, port: number) {
    this.#socket = createSocket(isIPv6(host) ? "udp6" : "udp4");
    this.#socket.on("error", () => undefined);
    this.#socket.connect(port, host, () => {
      const waiting = this.#waiting ?? [];
      this.#waiting = null;
      for (const line of waiting) {
        this.send(line);
      }
    });
    this.#socket.unref();
  }

  send(line: string): void {
    if (this.#waiting === null) {
      this.#socket.send(utf8Bytes(line), () => undefined);
    } else if (this.#waiting.length < maxWaitingLines) {
      this.#waiting.push(line);
    }
  }

  [Symbol.dispose](): void {
    this.#socket.close();
  }
}

/**
 * Connects when there is a line to send. Reports each outage once on stderr, since there is no
 * other log to report it in.
 */
class StreamSender implements Sender {
  readonly #address: Exclude<SyslogAddress, { readonly network: "udp" }>;
  #socket: Socket | null = null;
  #triedMillis = Number.NEGATIVE_INFINITY;
  #hasReportedFailure = false;

  constructor(address: Exclude<SyslogAddress, { readonly network: "udp" }>) {
    this.#address = address;
  }

  send(line: string): void {
    const now = performance.now();
    if (this.#socket === null && now - this.#triedMillis >= reconnectMillis) {
      this.#triedMillis = now;
      this.#socket = this.#connect();
    }
    if (this.#socket !== null && this.#socket.writableLength < maxWaitingBytes) {
      this.#socket.write(line);
    }
  }

  #connect(): Socket {
    const socket =
      this.#address.network === "unix"
        ? connect(this.#address.path)
        : connect(this.#address.port, this.#address.host);
    socket.on("connect", () => {
      this.#hasReportedFailure = false;
    });
    socket.on("error", ({ message }) => {
      if (!this.#hasReportedFailure) {
        this.#hasReportedFailure = true;
        writeToStandardError(`error connecting to syslog, log lines are being lost: ${message}\n`);
      }
    });
    socket.on("close", () => {
      this.#socket = this.#socket === socket ? null : this.#socket;
    });
    socket.unref();
    return socket;
  }

  [Symbol.dispose](): void {
    this.#socket?.end();
  }
}

function localDate(wallMillis: number): { readonly date: Date; readonly offset: number } {
  const offset = localOffsetMinutes(wallMillis);
  // Shifting the date by the zone's offset makes its UTC fields show local time.
  return { date: new Date(wallMillis + offset * 60_000), offset };
}

/** Dec  3 07:08:09 */
function shortTime(wallMillis: number): string {
  const { date } = localDate(wallMillis);
  const day = String(date.getUTCDate()).padStart(2);
  return `${months[date.getUTCMonth()]} ${day} ${date.toISOString().slice(11, 19)}`;
}

/** 2026-12-03T07:08:09+01:00 */
function fullTime(wallMillis: number): string {
  const { date, offset } = localDate(wallMillis);
  const minutes = Math.abs(offset);
  const [hour, minute] = [Math.floor(minutes / 60), minutes % 60].map((part) =>
    String(part).padStart(2, "0"),
  );
  const zone = offset === 0 ? "Z" : `${offset < 0 ? "-" : "+"}${hour}:${minute}`;
  return `${date.toISOString().slice(0, 19)}${zone}`;
}

function systemCalls(): Calls {
  found ??= findCalls();
  return found;
}

/** Throws DiskError if the C library cannot be called. */
function findCalls(): Calls {
  const { i32, u64, ptr: pointer } = FFIType;
  const errno = errnoReader();
  const functions = cFunctions({
    socket: { args: [i32, i32, i32], returns: i32 },
    connect: { args: [i32, pointer, i32], returns: i32 },
    send: { args: [i32, pointer, u64, i32], returns: i32 },
  });
  if (errno === null || functions === null) {
    throw new DiskError("ENOSYS", "Unix datagram sockets are not available on this system");
  }
  return { ...functions, errno };
}

/**
 * Sends datagrams to a Unix domain socket, as syslog requires. It calls libc, because Bun supports
 * only stream Unix sockets.
 */
class UnixDatagrams implements Disposable {
  readonly #descriptor: number;

  /** Throws DiskError if no datagram socket is listening at the path. */
  constructor(path: string) {
    const { socket, connect: connectTo, errno } = systemCalls();
    const address = addressOf(path);
    this.#descriptor = socket(unixFamily, datagrams, 0);
    if (this.#descriptor < 0 || connectTo(this.#descriptor, ptr(address), address.length) !== 0) {
      const code = errno();
      this[Symbol.dispose]();
      throw diskFailure("connect", path, codeName(code));
    }
  }

  /** Returns false, and drops the datagram, if it cannot be sent immediately. */
  send(bytes: Uint8Array): boolean {
    return (
      systemCalls().send(this.#descriptor, ptr(bytes), bytes.length, dontWait) === bytes.length
    );
  }

  [Symbol.dispose](): void {
    if (this.#descriptor >= 0) {
      closeSync(this.#descriptor);
    }
  }
}

/** struct sockaddr_un. */
function addressOf(path: string): Uint8Array {
  const bytes = new TextEncoder().encode(path);
  if (bytes.length >= maxPathBytes) {
    throw new DiskError("ENAMETOOLONG", `connect ${path}: the path is too long for a socket`);
  }
  const address = new Uint8Array(2 + maxPathBytes);
  address.set(system.hasAddressLength ? [address.length, unixFamily] : [unixFamily, 0]);
  address.set(bytes, 2);
  return address;
}

function codeName(code: number): string {
  return Object.entries(constants.errno).find(([, number]) => number === code)?.[0] ?? `${code}`;
}
