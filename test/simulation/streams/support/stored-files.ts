// Inspects and damages the files of simulated servers, and provides a small stream workload for
// tests of recovery.

import { expect } from "bun:test";
import type { Received } from "../../host/simulated-client.ts";
import type { StreamCluster } from "./stream-cluster.ts";

export const succeeded = ({ body }: Received): string | null =>
  body === "" || body.includes('"error"') ? null : body;

export function filesOf(
  cluster: StreamCluster,
  at: number,
  pattern: RegExp,
): Map<string, Uint8Array> {
  const files = [...cluster.machine(at).disk.files()].filter(([path]) => pattern.test(path));
  return new Map(files.map(([path, bytes]) => [path, bytes.slice()]));
}

/** The paths of the server's files that contain the text. */
export function filesWith(cluster: StreamCluster, at: number, text: string): readonly string[] {
  const files = [...cluster.machine(at).disk.files()];
  return files.filter(([, bytes]) => Buffer.from(bytes).includes(text)).map(([path]) => path);
}

/** Replaces a file durably; null deletes it. */
export function overwrite(
  cluster: StreamCluster,
  at: number,
  path: string,
  bytes: Uint8Array | null,
): void {
  const { disk } = cluster.machine(at);
  if (bytes === null) {
    disk.remove(path);
  } else {
    disk.openFile(path, "create").write(bytes, 0, bytes.length, 0);
  }
  disk.syncVolumeNow("/data");
}

/** The stream's subject is its name in lower case. */
export async function createStream(
  cluster: StreamCluster,
  name: string,
  config: object,
): Promise<void> {
  const stream = { name, subjects: [name.toLowerCase()], ...config };
  await cluster.ask(0, `$JS.API.STREAM.CREATE.${name}`, stream, succeeded);
}

export async function publish(
  cluster: StreamCluster,
  at: number,
  stream: string,
  bodies: readonly string[],
): Promise<void> {
  for (const body of bodies) {
    await cluster.ask(at, stream.toLowerCase(), body, succeeded);
  }
}

export async function lead(cluster: StreamCluster, at: number, stream: string): Promise<void> {
  const preferred = cluster.options(at).serverName;
  for (let tries = 0; tries < 20; tries++) {
    const info = await cluster.ask(at, `$JS.API.STREAM.INFO.${stream}`, "", succeeded);
    if (info.includes(`"leader":"${preferred}"`)) {
      return;
    }
    const request = JSON.stringify({ placement: { preferred } });
    await cluster.client(at).request(`$JS.API.STREAM.LEADER.STEPDOWN.${stream}`, request);
    await cluster.pause(500);
  }
  throw new Error(`${preferred} does not become the leader of ${stream}`);
}

/** Makes the server the stream's leader and checks that it stores exactly these messages. */
export async function expectMessages(
  cluster: StreamCluster,
  at: number,
  stream: string,
  bodies: readonly string[],
): Promise<void> {
  await lead(cluster, at, stream);
  const info = await cluster.ask(at, `$JS.API.STREAM.INFO.${stream}`, "", succeeded);
  const found: string[] = [];
  for (let seq = 1; seq <= JSON.parse(info).state.last_seq; seq++) {
    const reply = await cluster.ask(at, `$JS.API.STREAM.MSG.GET.${stream}`, { seq }, succeeded);
    found.push(atob(JSON.parse(reply).message.data));
  }
  expect(found).toEqual([...bodies]);
}
