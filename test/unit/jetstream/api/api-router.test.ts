import { expect, test } from "bun:test";
import { apiErrors } from "../../../../src/jetstream/api-error.ts";
import { Stage } from "./api-stage.ts";

test("each response includes its type", () => {
  const stage = new Stage();
  expect(stage.ask("$JS.API.INFO")).toMatchObject({
    type: "io.nats.jetstream.api.v1.account_info_response",
    streams: 0,
    limits: { max_memory: -1, max_bytes_required: false },
    api: { level: 4, total: 0, errors: 0 },
  });
});

test("requests are also accepted under the domain prefix", () => {
  const stage = new Stage("hub");
  expect(stage.ask("$JS.hub.API.STREAM.CREATE.S", '{"name":"S"}')).toMatchObject({
    did_create: true,
  });
  expect(stage.ask("$JS.API.STREAM.INFO.S")).toMatchObject({ domain: "hub" });
});

test("pull requests under the domain prefix are forwarded to the consumer", () => {
  const stage = new Stage("hub");
  stage.ask("$JS.hub.API.CONSUMER.MSG.NEXT.S.c", '{"batch":2}');
  expect(stage.account.accountClient.published).toEqual([
    { subject: "$JS.API.CONSUMER.MSG.NEXT.S.c", body: '{"batch":2}' },
  ]);
});

test("the router does not subscribe to pulls and direct gets, so clients can get a no-responders status", () => {
  const stage = new Stage();
  expect(() => stage.ask("$JS.API.CONSUMER.MSG.NEXT.S.c")).toThrow("0 receivers");
  expect(() => stage.ask("$JS.API.DIRECT.GET.S")).toThrow("0 receivers");
});

test("an unknown API subject has a subscriber but gets no response", () => {
  const stage = new Stage("hub");
  const unknown = [
    "STREAM.TEMPLATE.NAMES",
    "STREAM.CREATE.a.b",
    "CONSUMER.INFO.S",
    "CONSUMER.X.S.c",
  ];
  const wide = ["NOTHING", "INFO.x", "STREAM", "DIRECT.X", "META.LEADER.STEPDOWN", "SERVER.REMOVE"];
  for (const request of [...unknown, ...wide]) {
    expect([request, stage.ask(`$JS.API.${request}`)]).toEqual([request, null]);
  }
  for (const request of unknown) {
    expect([request, stage.ask(`$JS.hub.API.${request}`)]).toEqual([request, null]);
  }
  expect(() => stage.ask("$JS.hub.API.NOTHING")).toThrow("0 receivers");
  expect(stage.account.counts).toMatchObject({ total: 0, errors: 0, inflight: 0 });
});

test("an account without JetStream gets an error response", () => {
  const stage = new Stage();
  stage.account.isEnabled = false;
  expect(stage.errCode("$JS.API.INFO")).toBe(10039);
  expect(stage.errCode("$JS.API.STREAM.CREATE.S", "no JSON")).toBe(10039);
});

test("a required API level that is too high or invalid is rejected", () => {
  const stage = new Stage();
  const required = (level: string): string =>
    `NATS/1.0\r\nNats-Required-Api-Level: ${level}\r\n\r\n`;
  expect(stage.errCode("$JS.API.INFO", "", required("5"))).toBe(10185);
  expect(stage.errCode("$JS.API.INFO", "", required("many"))).toBe(10185);
  expect(stage.errCode("$JS.API.INFO", "", required("4"))).toBe(0);
});

test("unknown fields are rejected only in strict mode", () => {
  const stage = new Stage();
  expect(stage.ask("$JS.API.STREAM.CREATE.S", '{"name":"S","x":1}')?.["error"]).toEqual({
    code: 400,
    err_code: 10025,
    description: 'invalid JSON: json: unknown field "x"',
  });
  stage.settings.isStrict = false;
  expect(stage.errCode("$JS.API.STREAM.CREATE.S", '{"name":"S","x":1}')).toBe(0);
});

test("responses are counted, and errors are counted separately", () => {
  const stage = new Stage();
  stage.ask("$JS.API.STREAM.NAMES");
  stage.ask("$JS.API.STREAM.INFO.none");
  expect(stage.account.counts).toMatchObject({ total: 2, errors: 1, inflight: 0 });
});

test("responses to accounts without JetStream are not counted", () => {
  const stage = new Stage();
  stage.askAs(stage.system, "$JS.API.INFO");
  stage.askAs(stage.system, "$JS.API.ACCOUNT.PURGE.A");
  stage.account.isEnabled = false;
  stage.ask("$JS.API.INFO");
  expect(stage.account.counts).toMatchObject({ total: 0, errors: 0, inflight: 0 });
  expect(stage.counts).toMatchObject({ total: 0, errors: 0, inflight: 0 });
});

test("audit advisories contain the request and the response", () => {
  const stage = new Stage();
  stage.account.accountClient.interest.add("$JS.EVENT.ADVISORY.API");
  stage.ask("$JS.API.STREAM.INFO.none", "{}");
  const [advisory] = stage.account.accountClient.published;
  expect(JSON.parse(advisory?.body ?? "")).toMatchObject({
    type: "io.nats.jetstream.advisory.v1.api_audit",
    server: "S1",
    subject: "$JS.API.STREAM.INFO.none",
    request: "{}",
    response: expect.stringContaining("10059"),
  });
});

test("after a long turn, later requests are deferred, and info requests run last", () => {
  const stage = new Stage();
  stage.ask("$JS.API.INFO");
  stage.monotonicMillis = 50;
  expect(stage.ask("$JS.API.STREAM.NAMES")).toBeNull();
  expect(stage.ask("$JS.API.STREAM.CREATE.S", '{"name":"S"}')).toBeNull();
  expect(stage.account.counts.inflight).toBe(2);
  stage.endTurn();
  expect(stage.takeAnswer()?.["did_create"]).toBe(true);
  // Both fit into the minimum that requests get in every turn.
  expect(stage.takeAnswer()?.["streams"]).toEqual(["S"]);
});

test("a slow response is logged with its cause, at most once a second", () => {
  const stage = new Stage();
  stage.ask("$JS.API.INFO");
  stage.monotonicMillis = 50;
  for (const name of ["A", "B", "C"]) {
    stage.ask(`$JS.API.STREAM.INFO.${name}`);
  }
  stage.monotonicMillis = 1500;
  stage.endTurn();
  const cause =
    "1.45s queued behind other requests, 0s processing, 0s waiting for disk, other servers or deferred work";
  expect(stage.warnings).toEqual([
    `JetStream API request "$JS.API.STREAM.INFO.A" took 1.45s: ${cause}`,
  ]);
});

test("requests beyond the queue limit are dropped, and the system account is notified", () => {
  const stage = new Stage();
  const subject = "$JS.EVENT.ADVISORY.API.LIMIT_REACHED";
  stage.system.accountClient.interest.add(subject);
  stage.ask("$JS.API.INFO");
  stage.monotonicMillis = 50;
  for (let i = 0; i < 10; i++) {
    stage.ask("$JS.API.STREAM.DELETE.S");
  }
  expect(stage.warnings).toEqual(["JetStream API queue limit reached, dropping 10 requests"]);
  expect(JSON.parse(stage.system.accountClient.published[0]?.body ?? "")).toMatchObject({
    type: "io.nats.jetstream.advisory.v1.api_limit_reached",
    server: "S1",
    dropped: 10,
  });
  expect(stage.account.counts.inflight).toBe(0);
  stage.endTurn();
  expect(stage.takeAnswer()).toBeNull();
});

test("a standalone server rejects requests that need a cluster", () => {
  const stage = new Stage();
  for (const request of ["STREAM.LEADER.STEPDOWN.S", "STREAM.PEER.REMOVE.S"]) {
    expect(stage.errCode(`$JS.API.${request}`)).toBe(10010);
  }
  expect(stage.errCode("$JS.API.CONSUMER.LEADER.STEPDOWN.S.c")).toBe(10010);
});

test("system account clients can observe API requests and responses", () => {
  const stage = new Stage();
  stage.ask("$JS.API.STREAM.INFO.S", "{}");
  expect(stage.system.accountClient.published).toEqual([]);
  stage.hasWatchers = true;
  stage.system.accountClient.interest.add("_R_.WATCH.1");
  const answer = stage.ask("$JS.API.STREAM.INFO.S", "{}");
  const [request, shown] = stage.system.accountClient.published;
  expect(request).toEqual({ subject: "$JS.API.STREAM.INFO.S", body: "{}" });
  expect(shown?.subject).toBe("_R_.WATCH.1");
  expect(JSON.parse(shown?.body ?? "")).toEqual(answer);
});

test("only the system account purges accounts", () => {
  const stage = new Stage();
  stage.ask("$JS.API.STREAM.CREATE.S", '{"name":"S"}');
  expect(stage.ask("$JS.API.ACCOUNT.PURGE.A")).toBeNull();
  expect(stage.account.all.size).toBe(1);
  expect(stage.askAs(stage.system, "$JS.API.ACCOUNT.PURGE.A")).toEqual({
    type: "io.nats.jetstream.api.v1.account_purge_response",
    initiated: true,
  });
  expect(stage.account.all.size).toBe(0);
});

test("other requests in the system account fail with a no-account error", () => {
  const stage = new Stage("hub");
  for (const request of ["STREAM.NAMES", "NOTHING", "DIRECT.GET.S", "CONSUMER.MSG.NEXT.S.c"]) {
    for (const prefix of ["$JS.API.", "$JS.hub.API."]) {
      expect(stage.askAs(stage.system, `${prefix}${request}`)).toMatchObject({
        type: "io.nats.jetstream.api.v1.system_response",
        error: { err_code: apiErrors.notEnabledForAccount.errCode },
      });
    }
  }
});

test("a standalone server does not answer meta leader requests in the system account", () => {
  const stage = new Stage();
  for (const request of ["META.LEADER.STEPDOWN", "SERVER.REMOVE", "ACCOUNT.STREAM.MOVE.A.S"]) {
    expect(stage.askAs(stage.system, `$JS.API.${request}`)).toBeNull();
  }
});

test("a closed account is no longer served", () => {
  const stage = new Stage();
  stage.router.close(stage.account);
  expect(() => stage.ask("$JS.API.INFO")).toThrow("0 receivers");
});
