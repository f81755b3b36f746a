// Does what an operator of simulated servers with tiered storage does: runs the `tier` and `doctor`
// commands, asks for a server's health, and replaces disks.

import { examineServer } from "../../../src/doctor/server-examination.ts";
import type { Finding } from "../../../src/monitor/diagnosis/diagnostic.ts";
import type { HttpClient } from "../../../src/ports/http-client.ts";
import { commandResult } from "../../support/run-command.ts";
import type { TierWorld } from "./tier-world.ts";

export const monitorPort = 8222;

/** Runs the command against a server, and returns its exit code and output. */
export async function tier({ cluster }: TierWorld, words: string, at = 0): Promise<string> {
  const host = cluster.simulation.machine("10.0.9.9").begin();
  const args = [...words.split(" "), "-s", cluster.machine(at).address];
  const { text, code } = await commandResult(host, ["tier", ...args], { errorPrefix: "" });
  return `${code} ${text}`;
}

export interface ListedCopy {
  readonly name: string;
  readonly copy: string;
  readonly last_seq: number;
  readonly deleted?: true;
}

export async function copies(world: TierWorld, at = 0): Promise<readonly ListedCopy[]> {
  const lines = (await tier(world, "list --json", at)).slice("0 ".length).split("\n");
  return lines.filter((line) => line !== "").map((line) => JSON.parse(line));
}

/** Publishes ten messages for each object, and waits until the manifest lists them. */
export async function fill(world: TierWorld, objects: number, replicas = 1): Promise<void> {
  for (let count = 0; count < objects; count++) {
    await world.publish(10);
    await world.untilRemote(replicas);
  }
  await world.cluster.pause(2000);
}

/** Starts a server with its monitoring port, and with changed JetStream options. */
export function start({ cluster }: TierWorld, at: number, jetStream: object = {}): void {
  cluster.start(at, {
    http: { host: "0.0.0.0", port: monitorPort },
    jetStream: { ...cluster.options(at).jetStream, ...jetStream },
  });
}

export async function restart(world: TierWorld, at: number, jetStream: object = {}): Promise<void> {
  await world.cluster.stop(at);
  start(world, at, jetStream);
  await world.cluster.pause(4000);
}

export async function loseAll(world: TierWorld, jetStream: object = {}): Promise<void> {
  const { alive } = world.cluster;
  for (const at of alive) {
    world.cluster.wipe(at);
  }
  for (const at of alive) {
    start(world, at, jetStream);
  }
  await world.api("STREAM.NAMES");
}

/** Returns the body of a monitoring endpoint. */
export function monitored(
  { cluster }: Pick<TierWorld, "cluster">,
  path: string,
  at = 0,
): Promise<string> {
  const { promise, resolve } = Promise.withResolvers<string>();
  const { network } = cluster.simulation.machine("10.0.9.8").begin();
  let text = "";
  const end = (): void => resolve(text.slice(text.indexOf("\r\n\r\n")).trim());
  network.dial(
    { host: cluster.machine(at).address, port: monitorPort, timeoutMillis: 1000 },
    (socket) => {
      const request = new TextEncoder().encode(`GET ${path} HTTP/1.1\r\nHost: x\r\n\r\n`);
      socket.write(request, 0, request.length);
      const data = (chunk: Uint8Array): void => {
        text += new TextDecoder().decode(chunk);
      };
      return { data, drain: () => undefined, close: end };
    },
    end,
  );
  return promise;
}

/** The errors and warnings of the doctor command whose check begins with the prefix. */
export async function findings(
  world: Pick<TierWorld, "cluster">,
  at = 0,
  prefix = "tier_",
): Promise<readonly string[]> {
  const get = async (path: string) => ({ status: 200, body: await monitored(world, path, at) });
  const all = await Array.fromAsync(examineServer({ get } as unknown as HttpClient, "", 0));
  return (all as Finding[])
    .filter(({ check }) => check?.startsWith(prefix))
    .map(({ severity, check, problem }) => `${severity} ${check}: ${problem}`);
}
