import { describe, expect, test } from "bun:test";
import { configured, messageOf } from "./loading.ts";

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

  test("clears the file's credentials when it sets the address", () => {
    expect(configured(file, { clusterListen: "nats://:7222" }).cluster?.login).toBeNull();
  });

  test("clears the file's value with an empty string", () => {
    expect(configured(file, { clusterListen: "" }).cluster).toBeNull();
    expect(configured(file, { routes: "" }).cluster?.routes).toEqual([]);
  });

  const faults: readonly (readonly [Parameters<typeof configured>[1], string])[] = [
    [{ routes: "nats://a:1" }, "solicited routes require cluster capabilities, e.g. --cluster"],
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
