import { describe, expect, test } from "bun:test";
import {
  emptyLinkConnect,
  linkConnectLine,
  readLinkConnect,
} from "../../../src/links/link-connect.ts";
import { emptyLinkInfo, linkInfoLine, readLinkInfo } from "../../../src/protocol/server-info.ts";

const bytes = (from: string): Uint8Array => new TextEncoder().encode(from);
const text = (line: Uint8Array): string => new TextDecoder().decode(line);

describe("INFO between servers", () => {
  test("does not pass on the fields that only clients use", () => {
    const read = readLinkInfo(bytes('{"xkey":"X","client_ip":1,"tls_available":true}'));
    expect(read.ok && linkInfoLine(read.value)).toEqual(linkInfoLine(emptyLinkInfo));
  });

  test("includes non-empty and mandatory fields", () => {
    const info = { ...emptyLinkInfo, serverId: "N1", cluster: "c", routePoolSize: 3 };
    expect(text(linkInfoLine(info))).toBe(
      'INFO {"server_id":"N1","server_name":"","version":"","proto":0,"go":"","host":"","port":0,' +
        '"headers":false,"max_payload":0,"cluster":"c","route_pool_size":3}\r\n',
    );
  });

  test("of a hub has a list of leaf node URLs even if it is empty", () => {
    const info = { ...emptyLinkInfo, infoOnConnect: true };
    expect(text(linkInfoLine(info))).toContain('"leafnode_urls":[]');
  });

  test("round-trips", () => {
    const lists = { allow: ["a"], deny: ["b.>"] };
    const info = {
      ...emptyLinkInfo,
      serverId: "N1",
      import: lists,
      connectUrls: ["h:1"],
      lameDuckMode: true,
    };
    const read = readLinkInfo(linkInfoLine(info).subarray(4));
    expect(read).toEqual({ ok: true, value: info });
  });

  test.each([
    ["[]", "not a valid JSON object"],
    ['{"port":"x"}', 'field "port" must be of type integer, not string'],
    ['{"connect_urls":[1]}', 'field "connect_urls" must be of type array of strings, not number'],
  ])("%s is refused", (json, refusal) => {
    expect(readLinkInfo(bytes(json))).toEqual({ ok: false, refusal });
  });

  test("that is not JSON is rejected", () => {
    expect(readLinkInfo(bytes("{")).ok).toBe(false);
  });
});

describe("CONNECT between servers", () => {
  test("has more fields on routes than on leaf nodes", () => {
    const connect = { ...emptyLinkConnect, headers: true, name: "sb", cluster: "lc" };
    expect(text(linkConnectLine(connect, true))).toBe(
      'CONNECT {"headers":true,"name":"sb","cluster":"lc"}\r\n',
    );
    expect(text(linkConnectLine(connect, false))).toBe(
      'CONNECT {"echo":false,"verbose":false,"pedantic":false,"tls_required":false,"headers":true,' +
        '"name":"sb","cluster":"lc"}\r\n',
    );
    expect(readLinkConnect(linkConnectLine(connect, true).subarray(7))).toEqual({
      ok: true,
      value: connect,
    });
  });
});
