import { expect, test } from "bun:test";
import { throughProxy } from "../../../src/links/proxy-tunnel.ts";
import type { Network } from "../../../src/ports/network.ts";
import { Simulation } from "../../simulation/host/simulation.ts";
import { FakeSocket } from "../broker/broker-rig.ts";

const established = Buffer.from("HTTP/1.1 200 OK\r\n\r\n");

/**
 * Dials through a proxy that responds with these chunks. Returns the bytes relayed to the caller,
 * and the errors.
 */
function tunnel(chunks: readonly Uint8Array[]): { relayed: Buffer; errors: readonly string[] } {
  const socket = new FakeSocket();
  const network: Pick<Network, "dial"> = {
    dial: (_address, open) => {
      socket.handlers = open(socket);
      return new DisposableStack();
    },
  };
  const proxy = { url: "http://proxy:3128", user: "", password: "", timeoutMillis: 0 };
  const relayed: Uint8Array[] = [];
  const errors: string[] = [];
  const ignore = (): void => undefined;
  throughProxy(network, proxy, new Simulation(1).time).dial(
    { host: "hub", port: 7422, timeoutMillis: 1000 },
    () => ({ data: (chunk) => void relayed.push(chunk), drain: ignore, close: ignore }),
    (error) => errors.push(error.message),
  );
  for (const chunk of chunks) {
    socket.handlers?.data(chunk);
  }
  return { relayed: Buffer.concat(relayed), errors };
}

test("the bytes that follow the response are relayed unchanged, wherever the input is split", () => {
  const everyByte = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));
  const input = Buffer.concat([established, everyByte]);
  for (let at = 1; at < input.length; at++) {
    const chunks = [input.subarray(0, at), input.subarray(at)];
    expect(tunnel(chunks)).toEqual({ relayed: everyByte, errors: [] });
  }
});

test("a large chunk is relayed whole after a response, and rejected without one", () => {
  const large = Buffer.alloc(1024 * 1024, 0x80);
  expect(tunnel([Buffer.concat([established, large])]).relayed.equals(large)).toBe(true);
  expect(tunnel([large]).errors).toEqual(["failed to read proxy response: too long"]);
});

test("the status of a rejection is reported as UTF-8", () => {
  const { errors } = tunnel([Buffer.from("HTTP/1.1 403 Accès refusé\r\n\r\n")]);
  expect(errors).toEqual(["proxy CONNECT failed: 403 Accès refusé"]);
});
