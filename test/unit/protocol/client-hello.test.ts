import { expect, test } from "bun:test";
import { serverNameIn } from "../../../src/protocol/client-hello.ts";

const extension = (kind: number, body: readonly number[]): number[] => [
  ...[kind >> 8, kind & 255, body.length >> 8, body.length & 255],
  ...body,
];

function helloBody(name: string | null): number[] {
  const letters = Array.from(name ?? "", (letter) => letter.charCodeAt(0));
  const names = [0, letters.length + 3, 0, 0, letters.length, ...letters];
  const extensions = [...extension(43, [2, 3, 4]), ...(name === null ? [] : extension(0, names))];
  const head = [3, 3, ...new Array<number>(32).fill(7), 2, 9, 9, 0, 2, 0x13, 1, 1, 0];
  return [...head, extensions.length >> 8, extensions.length & 255, ...extensions];
}

function record(body: readonly number[]): number[] {
  return [22, 3, 1, body.length >> 8, body.length & 255, ...body];
}

function handshake(name: string | null): number[] {
  const body = helloBody(name);
  return [1, 0, body.length >> 8, body.length & 255, ...body];
}

test("the server name is found, in one record or several", () => {
  const whole = handshake("a.Example");
  expect(serverNameIn(Uint8Array.from(record(whole)))).toBe("a.example");
  const parts = [...record(whole.slice(0, 2)), ...record(whole.slice(2))];
  expect(serverNameIn(Uint8Array.from(parts))).toBe("a.example");
  expect(serverNameIn(Uint8Array.from(record(handshake(null))))).toBeNull();
});

test("more input is requested until the ClientHello is complete, wherever it is split", () => {
  const whole = Uint8Array.from(record(handshake("a.example")));
  for (let length = 0; length < whole.length; length++) {
    expect(serverNameIn(whole.subarray(0, length))).toBeUndefined();
  }
});

test("input that is not a ClientHello yields no name", () => {
  expect(serverNameIn(Uint8Array.from(record([2, 0, 0, 1, 0])))).toBeNull();
  expect(serverNameIn(Uint8Array.from(record([1, 9, 0, 0, 0])))).toBeNull();
  expect(serverNameIn(Uint8Array.from([21, 3, 1, 0, 0]))).toBeNull();
  expect(serverNameIn(Uint8Array.from(record([1, 0, 0, 1, 0])))).toBeNull();
});

test("arbitrary bytes never cause an exception", () => {
  let seed = 7;
  const whole = record(handshake("a.example"));
  for (let round = 0; round < 2000; round++) {
    const bytes = Uint8Array.from(whole);
    for (let change = 0; change < 3; change++) {
      seed = (seed * 1_103_515_245 + 12_345) % 2 ** 31;
      bytes[seed % bytes.length] = (seed >> 8) & 255;
    }
    expect(() => serverNameIn(bytes)).not.toThrow();
  }
});

test("bytes outside ASCII are not read as windows-1252", () => {
  expect(serverNameIn(Uint8Array.from(record(handshake("a\x80\x9f"))))).toBe("a\udc80\udc9f");
});
