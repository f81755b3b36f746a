#!/usr/bin/env bun
// Does the least that a Bun program must do to acknowledge a JetStream publish after a quorum has
// synced it. It is a baseline for bench/workloads/everyday.ts and not a server: n0 always leads, it
// overwrites one file, and it has no index, checksums or rules.

import { fdatasyncSync, openSync, readFileSync, writeSync } from "node:fs";
import type { Socket, SocketHandler } from "bun";

const hostname = "127.0.0.1";
const fileBytes = 64 * 1024 * 1024;
const pageBytes = 4096;
/**
 * A frame between servers has its kind (u8), a count of messages (u32) and the length of its
 * content (u32).
 */
const headBytes = 9;
const frameKind = { forward: 0, append: 1, synced: 2, done: 3 } as const;
const maxDials = 200;

/** Handles the item at `at` and returns its end, or -1 if it is incomplete. */
type ReadItem = (peer: Peer, bytes: Buffer, at: number) => number;

/** A connection to a client or another server. */
class Peer {
  unread: Buffer | null = null;
  sid = "";
  synced = 0;
  readonly #socket: Socket<Peer>;
  #output: Buffer[] = [];

  constructor(socket: Socket<Peer>) {
    this.#socket = socket;
  }

  send(bytes: Buffer): void {
    this.#output.push(bytes);
    unflushed.add(this);
    schedule();
  }

  frame(kind: number, count: number, parts: readonly Buffer[] = []): void {
    const head = Buffer.allocUnsafe(headBytes);
    const length = parts.reduce((sum, part) => sum + part.length, 0);
    head[0] = kind;
    head.writeUInt32LE(count, 1);
    head.writeUInt32LE(length, 5);
    this.send(head);
    this.#output.push(...parts);
  }

  reply(subject: string, text: string): void {
    this.send(Buffer.from(`MSG ${subject} ${this.sid} ${text.length}\r\n${text}\r\n`, "latin1"));
  }

  flush(): void {
    if (this.#output.length > 0) {
      const bytes = joined(this.#output);
      const taken = Math.max(0, this.#socket.write(bytes));
      this.#output = taken < bytes.length ? [bytes.subarray(taken)] : [];
    }
  }
}

const configPath: string = process.argv[3] ?? "";
const config: string = readFileSync(configPath, "utf8");
const [clientPort = 0, httpPort = 0, , leaderPort] = Array.from(
  config.matchAll(/127\.0\.0\.1:(\d+)/g),
  ([, port]) => Number(port),
);
const isLeader: boolean = config.includes("server_name: n0");
const file: number = openSync(`${configPath}.ring`, "w");

const unflushed: Set<Peer> = new Set();
const links: Peer[] = [];
/** `from` is the follower that forwarded the messages, or null for the leader's own clients. */
const uncommitted: { last: number; count: number; from: Peer | null }[] = [];
const unacknowledged: [client: Peer, subject: string][] = [];
let received: Buffer[] = [];
let batch: Buffer[] = [];
let last = 0;
let synced = 0;
let offset = 0;
let sequence = 0;
let isScheduled = false;

function joined(parts: readonly Buffer[]): Buffer {
  return parts.length === 1 && parts[0] !== undefined ? parts[0] : Buffer.concat(parts);
}

function schedule(): void {
  if (!isScheduled) {
    isScheduled = true;
    setImmediate(endTurn);
  }
}

function flush(): void {
  for (const peer of unflushed) {
    peer.flush();
  }
  unflushed.clear();
}

function propose(parts: readonly Buffer[], count: number, from: Peer | null): void {
  batch.push(...parts);
  last += count;
  uncommitted.push({ last, count, from });
  schedule();
}

function acknowledge(count: number): void {
  for (const [client, subject] of unacknowledged.splice(0, count)) {
    client.reply(subject, `{"stream":"S","seq":${++sequence}}`);
  }
}

function commit(): void {
  const followed = links.length === 0 ? synced : Math.max(...links.map((link) => link.synced));
  while (uncommitted[0] !== undefined && uncommitted[0].last <= Math.min(synced, followed)) {
    const { from, count } = uncommitted[0];
    uncommitted.shift();
    if (from === null) {
      acknowledge(count);
    } else {
      from.frame(frameKind.done, count);
    }
  }
}

function store(bytes: Buffer): void {
  for (const link of isLeader ? links : []) {
    link.frame(frameKind.append, last, [bytes]);
  }
  flush();
  offset = offset + bytes.length > fileBytes ? 0 : offset;
  offset += writeSync(file, bytes, 0, bytes.length, offset);
  fdatasyncSync(file);
  synced = last;
  if (isLeader) {
    commit();
  } else {
    links[0]?.frame(frameKind.synced, synced);
  }
}

function endTurn(): void {
  if (received.length > 0) {
    if (isLeader) {
      propose(received, received.length, null);
    } else {
      links[0]?.frame(frameKind.forward, received.length, received);
    }
    received = [];
  }
  if (batch.length > 0) {
    store(joined(batch));
    batch = [];
  }
  flush();
  isScheduled = false;
}

function readFrame(peer: Peer, bytes: Buffer, at: number): number {
  const start = at + headBytes;
  const end = start > bytes.length ? start : start + bytes.readUInt32LE(at + 5);
  if (end > bytes.length) {
    return -1;
  }
  const count = bytes.readUInt32LE(at + 1);
  if (bytes[at] === frameKind.forward) {
    propose([bytes.subarray(start, end)], count, peer);
  } else if (bytes[at] === frameKind.append) {
    batch.push(bytes.subarray(start, end));
    last = count;
    schedule();
  } else if (bytes[at] === frameKind.synced) {
    peer.synced = count;
    commit();
  } else {
    acknowledge(count);
  }
  return end;
}

function readOperation(peer: Peer, bytes: Buffer, at: number): number {
  const lineEnd = bytes.indexOf(0x0a, at);
  if (lineEnd < 0) {
    return -1;
  }
  const words = bytes.toString("latin1", at, lineEnd - 1).split(" ");
  const [verb = "", subject = "", reply = ""] = words;
  if (verb === "PING") {
    peer.send(Buffer.from("PONG\r\n"));
  } else if (verb === "SUB") {
    peer.sid = words.at(-1) ?? "";
  }
  if (!verb.endsWith("PUB")) {
    return lineEnd + 1;
  }
  const end = lineEnd + 3 + Number(words.at(-1));
  if (end > bytes.length) {
    return -1;
  }
  if (subject.startsWith("$JS.")) {
    peer.reply(reply, '{"config":{"name":"S"},"cluster":{"leader":"n0"}}');
  } else {
    received.push(bytes.subarray(at, end));
    unacknowledged.push([peer, reply]);
    schedule();
  }
  return end;
}

function handlers(read: ReadItem, onOpen: (peer: Peer) => void): SocketHandler<Peer> {
  return {
    open(socket): void {
      socket.data = new Peer(socket);
      onOpen(socket.data);
    },
    drain: (socket) => socket.data.flush(),
    data({ data: peer }, chunk): void {
      const bytes = peer.unread === null ? chunk : Buffer.concat([peer.unread, chunk]);
      let at = 0;
      for (let end = read(peer, bytes, at); end >= 0; end = read(peer, bytes, at)) {
        at = end;
      }
      peer.unread = at < bytes.length ? bytes.subarray(at) : null;
    },
  };
}

for (let at = 0; at < fileBytes; at += pageBytes) {
  writeSync(file, Buffer.alloc(pageBytes), 0, pageBytes, at);
}
fdatasyncSync(file);
if (leaderPort !== undefined) {
  const route = {
    hostname,
    port: leaderPort,
    socket: handlers(readFrame, (peer) => links.push(peer)),
  };
  if (isLeader) {
    Bun.listen(route);
  }
  for (let dials = 0; !isLeader && links.length === 0 && dials < maxDials; dials++) {
    await Bun.connect(route).catch(() => Bun.sleep(50));
  }
}
const info: Buffer = Buffer.from(
  'INFO {"server_id":"floor","version":"2.15.1","proto":1,"headers":true,"max_payload":1048576}\r\n',
);
Bun.listen({
  hostname,
  port: clientPort,
  socket: handlers(readOperation, (peer) => peer.send(info)),
});
Bun.serve({ hostname, port: httpPort, fetch: () => new Response("ok") });
