import { describe, expect, test } from "bun:test";
import {
  applyFlags,
  type Flags,
  flagDefinitions,
  notesOnFlags,
} from "../../../src/config/flags.ts";
import { defaultOptions } from "../../../src/config/options/options.ts";
import { configured, messageOf } from "./loading.ts";

describe("the command line", () => {
  test("overrides the file, and leaves alone what it does not name", () => {
    const options = configured(
      "port: 4333, host: 127.0.0.1, debug: true, log_file: f, server_name: a, max_payload: 5",
      { port: 4444, debug: false, serverName: "b" },
    );
    expect(options.client).toEqual({ host: "127.0.0.1", port: 4444 });
    expect(options.log.isDebug).toBe(false);
    expect(options.log.file).toBe("f");
    expect(options.serverName).toBe("b");
    expect(options.maxPayload).toBe(5);
  });

  test("sets every field it has a flag for", () => {
    const flags: Flags = {
      host: "h",
      port: 1,
      serverName: "n",
      clientAdvertise: "c",
      httpPort: 2,
      user: "u",
      password: "p",
      token: "t",
      debug: true,
      trace: true,
      traceVerbose: true,
      logTime: false,
      logTimeUtc: true,
      logFile: "f",
      logSizeLimit: 3,
      maxTracedMessageLength: 4,
      pidFile: "i",
      portsFileDir: "d",
      clusterName: "k",
    };
    const options = applyFlags(defaultOptions, flags);
    expect(options).toMatchObject({
      client: { host: "h", port: 1 },
      http: { host: "h", port: 2 },
      serverName: "n",
      clientAdvertise: "c",
      pidFile: "i",
      portsFileDir: "d",
      clusterName: "k",
      authorization: { user: "u", password: "p", token: "t" },
      log: {
        isDebug: true,
        isTrace: true,
        isTraceVerbose: true,
        logTime: false,
        logTimeUtc: true,
        file: "f",
        sizeLimit: 3,
        maxTracedMessageLength: 4,
      },
    });
  });

  test("asks for any port with -1 and for the default with 0", () => {
    expect(configured("port: 4333", { port: -1 }).client.port).toBe(0);
    expect(configured("port: 4333", { port: 0 }).client.port).toBe(4222);
    expect(configured("http: 8222", { httpPort: -1 }).http?.port).toBe(0);
    expect(configured("http: 8222", { httpPort: 0 }).http).toBeNull();
  });

  test("clears a value with an empty string", () => {
    expect(configured("log_file: f", { logFile: "" }).log.file).toBeNull();
    expect(configured("host: 127.0.0.1", { host: "" }).client.host).toBe("0.0.0.0");
  });

  test("moves monitoring with the client host, unless that has a host of its own", () => {
    expect(configured("http: 8222", { host: "::1" }).http?.host).toBe("::1");
    expect(configured("http: 127.0.0.1:8222", { host: "::1" }).http?.host).toBe("127.0.0.1");
  });

  test("takes the store directory from -sd, then from the file, then from --default_store_dir", () => {
    const file = "jetstream { store_dir: /file }";
    const defaultStoreDir = "/default";
    expect(configured(file, { storeDir: "/flag", defaultStoreDir }).jetStream.storeDir).toBe(
      "/flag",
    );
    expect(configured(file, { defaultStoreDir }).jetStream.storeDir).toBe("/file");
    expect(configured("jetstream {}", { defaultStoreDir }).jetStream.storeDir).toBe("/default");
  });

  test("names both directories when -sd overrides a different store_dir", () => {
    const fromFile = configured("jetstream { store_dir: /file }", {});
    expect(notesOnFlags(fromFile, { storeDir: "/flag" })).toEqual([
      expect.stringContaining('-sd "/flag" overrides store_dir "/file"'),
    ]);
    expect(notesOnFlags(fromFile, { storeDir: "/file/" })).toEqual([]);
    expect(notesOnFlags(fromFile, { defaultStoreDir: "/default" })).toEqual([]);
    expect(notesOnFlags(defaultOptions, { storeDir: "/flag" })).toEqual([]);
  });

  test("notes that --profile has no effect, unless it is 0", () => {
    expect(notesOnFlags(defaultOptions, { profilePort: 6000 })).toEqual([
      expect.stringContaining("-profile has no effect"),
    ]);
    expect(notesOnFlags(defaultOptions, { profilePort: 0 })).toEqual([]);
  });

  test("has each name once", () => {
    const names = flagDefinitions.flatMap((definition) => definition.names);
    expect(new Set(names).size).toBe(names.length);
    for (const name of "a p n P m ms c t sl l T s r D V VV DV DVV js sd h v".split(" ")) {
      expect(names).toContain(name);
    }
  });
});

const file =
  'cluster { port: 6222, routes: ["nats://a:1"], authorization { user: a, password: b } }';

describe("the cluster on the command line", () => {
  test("needs no block in a file", () => {
    const { cluster } = configured("debug: true", {
      clusterListen: "nats://u:p@127.0.0.1:-1",
      routes: "nats://b:2, nats-route://c:3",
      clusterAdvertise: "d:4",
      noAdvertise: true,
      connectRetries: 5,
    });
    expect(cluster).toMatchObject({
      listen: { host: "127.0.0.1", port: 0 },
      login: { user: "u", password: "p" },
      advertise: "d:4",
      noAdvertise: true,
      connectRetries: 5,
    });
    expect(cluster?.routes.map(({ host, port }) => `${host}:${port}`)).toEqual(["b:2", "c:3"]);
  });

  test("overrides the file, and leaves other settings alone", () => {
    const { cluster } = configured(file, { clusterListen: "nats://:7222" });
    expect(cluster?.listen).toEqual({ host: "0.0.0.0", port: 7222 });
    expect(cluster?.routes).toHaveLength(1);
    expect(configured(file, { connectRetries: 1 }).cluster?.login?.user).toBe("a");
  });

  test("keeps the file's credentials, and presents them on routes that have none", () => {
    const flags = { clusterListen: "nats://:7222", routes: "nats://x:1,nats://u:p@y:1" };
    expect(configured(file, flags).cluster).toMatchObject({
      login: { user: "a", password: "b" },
      routes: [
        { user: "a", password: "b" },
        { user: "u", password: "p" },
      ],
    });
    const replaced = configured(file, { ...flags, clusterListen: "nats://c:d@:7222" }).cluster;
    expect([replaced?.login?.user, replaced?.routes[0]?.user]).toEqual(["c", ""]);
  });

  test("does not present the hash of the file's password", () => {
    const hashed = file.replace("password: b", () => `password: "$2b$04$${"a".repeat(53)}"`);
    const { cluster } = configured(hashed, { clusterListen: "nats://:7222" });
    expect([cluster?.login?.user, cluster?.routes[0]?.password]).toEqual(["a", ""]);
  });

  test("clears the file's value with an empty string", () => {
    expect(configured(file, { clusterListen: "" }).cluster).toBeNull();
    expect(configured(file, { routes: "" }).cluster?.routes).toEqual([]);
  });

  const faults: readonly (readonly [Parameters<typeof configured>[1], string])[] = [
    [{ routes: "nats://a:1" }, "solicited routes require cluster capabilities, e.g. --cluster"],
    [
      { clusterListen: "nats://:@b:1" },
      'flag "-cluster" has an empty user, so any server could join: set the user and password, or remove the "@" part to admit every server',
    ],
    [{ clusterListen: "nats://a@b:1" }, "expected cluster password to be set"],
    [
      { clusterListen: "nats://u:secret" },
      'flag "-cluster" takes a URL like nats://user:password@host:port',
    ],
    [
      { clusterListen: "nats://a:1", routes: "nats://u:secret@" },
      'flag "-routes" takes a URL like nats://user:password@host:port',
    ],
  ];
  test.each(faults)("%j is refused", (flags, reason) => {
    expect(messageOf(() => configured("debug: true", flags))).toBe(reason);
  });
});
