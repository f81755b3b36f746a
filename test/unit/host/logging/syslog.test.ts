import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { createSocket } from "node:dgram";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DiskError } from "../../../../src/base/server-error.ts";
import { parseSyslogAddress } from "../../../../src/formats/syslog-address.ts";
import { Syslog } from "../../../../src/host/logging/syslog.ts";
import { DatagramReceiver } from "../../../support/datagram-receiver.ts";
import { lacks } from "../../../support/system-features.ts";

const names = { program: "midge", pid: 42, machine: "here" };
/** 2026-12-03 07:08:09 UTC */
const wallMillis = Date.UTC(2026, 11, 3, 7, 8, 9);
let directory = "";

beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "midge-syslog-"));
});

afterAll(() => {
  rmSync(directory, { recursive: true, force: true });
});

describe("local syslog", () => {
  test.skipIf(lacks("Unix sockets"))(
    "gets lines with priority, time and program, also after it restarts",
    () => {
      const path = join(directory, "log");
      const first = new DatagramReceiver(path);
      using syslog = new Syslog(null, names, [join(directory, "none"), path]);
      syslog.write(5, "Server is ready", wallMillis);
      expect(first.next()).toMatch(/^<29>Dec {2}\d \d\d:\d\d:09 midge\[42\]: Server is ready\n$/);
      first[Symbol.dispose]();
      syslog.write(5, "lost", wallMillis);
      using second = new DatagramReceiver(path);
      syslog.write(2, "found", wallMillis);
      expect(second.next()).toContain("<26>Dec  ");
      expect(second.next()).toBeNull();
    },
  );

  test.skipIf(lacks("Unix sockets"))("does not block when it is not being read", () => {
    const path = join(directory, "full");
    using receiver = new DatagramReceiver(path);
    using syslog = new Syslog(null, names, [path]);
    for (let line = 0; line < 5000; line++) {
      syslog.write(7, "x".repeat(500), wallMillis);
    }
    expect(receiver.next()).toContain("xxx");
  });

  test("must exist", () => {
    expect(() => new Syslog(null, names, [join(directory, "none")])).toThrow(DiskError);
  });
});

describe("remote syslog", () => {
  const line = /^<3>2026-12-0\dT\d\d:\d\d:09(?:Z|[-+]\d\d:\d\d) here midge\[42\]: it failed\n$/;

  test("gets datagrams", async () => {
    const receiver = createSocket("udp4");
    await new Promise<void>((resolve) => {
      receiver.bind(0, "127.0.0.1", resolve);
    });
    const heard = new Promise<string>((resolve) => {
      receiver.once("message", (bytes) => resolve(bytes.toString()));
    });
    using syslog = new Syslog(`udp://127.0.0.1:${receiver.address().port}`, names);
    syslog.write(3, "it failed", wallMillis);
    expect(await heard).toMatch(line);
    receiver.close();
  });

  test.skipIf(lacks("Unix sockets"))("gets a stream", async () => {
    const path = join(directory, "stream");
    const { promise, resolve } = Promise.withResolvers<string>();
    const server = createServer((socket) => {
      socket.once("data", (bytes) => resolve(bytes.toString()));
    });
    await new Promise<void>((listening) => {
      server.listen(path, listening);
    });
    using syslog = new Syslog(`unix://${path}`, names);
    syslog.write(3, "it failed", wallMillis);
    expect(await promise).toMatch(line);
    server.close();
  });

  test.skipIf(lacks("Unix sockets"))(
    "gets datagrams at a Unix socket that takes only those",
    () => {
      const path = join(directory, "datagrams");
      using receiver = new DatagramReceiver(path);
      using syslog = new Syslog(`unix://${path}`, names);
      syslog.write(3, "it failed", wallMillis);
      expect(receiver.next()).toMatch(line);
    },
  );

  test.skipIf(lacks("Unix sockets"))("is an error if its Unix socket does not exist", () => {
    expect(() => new Syslog(`unix://${join(directory, "none")}`, names)).toThrow(DiskError);
  });

  test("has an address with a port, or a path", () => {
    expect(parseSyslogAddress("tcp://[::1]:601")).toEqual({
      network: "tcp",
      host: "::1",
      port: 601,
    });
    for (const wrong of [
      "udp://x",
      "http://x:1",
      "udp://x:0",
      "udp://x:99999",
      "unix://",
      "x:514",
    ]) {
      expect(parseSyslogAddress(wrong)).toBeNull();
    }
  });
});
