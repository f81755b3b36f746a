import { beforeEach, describe, expect, spyOn, test } from "bun:test";
import { MonitorServer } from "../../../src/monitor/monitor-server.ts";
import { type FamilyRead, readMetrics, type Sample } from "../../support/metrics-text.ts";
import { KeptLog } from "../broker/broker-rig.ts";
import { EngineRig } from "../jetstream/engine-rig.ts";
import { connectionOf, FakeView, noInterest, second } from "./fake-view.ts";
import { jetStreamStats } from "./jetstream-status.ts";

const openMetrics =
  "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.3,*/*;q=0.2";

let view: FakeView;
let rig: EngineRig;

beforeEach(() => {
  view = new FakeView();
  view.addAccount("A", { connections: 1, sent: { messages: 5, bytes: 50 } });
  view.addAccount("idle");
  rig = new EngineRig({ A: { maxMemory: 100 }, OFF: null }).start();
  view.streams = rig.engine;
  view.jetStreamStatus = jetStreamStats;
});

function get(query = "", accept = ""): { status: number; contentType: string; body: string } {
  const answer = new MonitorServer(view, new KeptLog()).answer({
    method: "GET",
    path: "/metrics",
    query,
    remoteAddress: "127.0.0.1",
    header: (name) => (name === "accept" ? accept : ""),
  });
  const { body } = answer;
  return { ...answer, body: typeof body === "string" ? body : [...body].join("") };
}

function read(query = ""): Map<string, FamilyRead> {
  return readMetrics(get(query, openMetrics).body, true);
}

function samples(families: Map<string, FamilyRead>, name: string): readonly Sample[] {
  return families.get(name)?.samples ?? [];
}

function value(families: Map<string, FamilyRead>, name: string): number | undefined {
  return samples(families, name)[0]?.value;
}

describe("/metrics", () => {
  test("returns OpenMetrics on request, and the classic format otherwise", () => {
    const asked = get("", openMetrics);
    expect(asked.contentType).toBe("application/openmetrics-text; version=1.0.0; charset=utf-8");
    expect(readMetrics(asked.body, true).get("process_cpu_seconds")).toMatchObject({
      type: "counter",
      samples: [{ name: "process_cpu_seconds_total", value: 12.5 }],
    });
    for (const accept of [
      "",
      "*/*",
      "text/plain",
      "text/plain, application/openmetrics-text;q=0.1",
    ]) {
      const { contentType, body } = get("", accept);
      expect(contentType).toBe("text/plain; version=0.0.4; charset=utf-8");
      expect(readMetrics(body, false).get("process_cpu_seconds_total")?.type).toBe("counter");
    }
  });

  test("shows the JavaScript heap and the WASM memory", () => {
    const names = ["midge_heap_bytes", "midge_wasm_used_bytes", "midge_wasm_peak_bytes"];
    expect(names.map((name) => value(read(), name))).toEqual([7000, 300, 500]);
  });

  test("exposes the /varz values under the names that dashboards use", () => {
    const families = read();
    expect(samples(families, "gnatsd_varz_connections")).toEqual([
      { name: "gnatsd_varz_connections", labels: { server_id: "eyes" }, value: 2 },
    ]);
    expect(value(families, "gnatsd_varz_in_msgs")).toBe(3);
    expect(value(families, "gnatsd_varz_mem")).toBe(1_000_000);
    expect(value(families, "gnatsd_varz_jetstream_config_max_storage")).toBe(2000);
    expect(samples(families, "gnatsd_varz_version")[0]?.labels).toEqual({
      server_id: "eyes",
      value: "2.14.0",
    });
    expect(value(families, "gnatsd_varz_start")).toBe(1_795_390_340_000);
    expect(value(families, "gnatsd_healthz_status")).toBe(0);
  });

  test("streams and consumers are reported with properly escaped labels", () => {
    rig.create({ maxBytes: 500 });
    rig.addConsumer("S", { description: 'of "one"\\\nline' });
    rig.client().publish("s.1", "x");
    rig.turn();
    const families = read();
    expect(value(families, "jetstream_server_total_streams")).toBe(1);
    expect(samples(families, "jetstream_stream_total_messages")).toEqual([
      {
        name: "jetstream_stream_total_messages",
        labels: {
          server_id: "eyes",
          server_name: "eyes",
          cluster: "",
          domain: "",
          meta_leader: "",
          is_meta_leader: "true",
          account: "A",
          account_name: "A",
          account_id: "A",
          stream_name: "S",
          stream_leader: "eyes",
          is_stream_leader: "true",
          stream_raft_group: "",
        },
        value: 1,
      },
    ]);
    expect(value(families, "jetstream_stream_limit_bytes")).toBe(500);
    expect(samples(families, "jetstream_consumer_num_pending")).toMatchObject([
      { labels: { stream_name: "S", consumer_desc: 'of "one"\\\nline' }, value: 1 },
    ]);
    expect(value(families, "jetstream_account_max_memory")).toBe(100);
    expect(families.get("midge_storage_sync_duration_seconds")?.type).toBe("histogram");
    expect(families.get("midge_stream_damaged_segments")?.type).toBe("counter");
  });

  test("further sources of one origin have an index, so that no series is repeated", () => {
    const sources = ["O a", "P a", "O b"].map((text) => ({
      name: text.slice(0, 1),
      filterSubject: text.slice(2),
      optStartSequence: 0n,
      optStartTimeNanos: null,
      subjectTransforms: [],
      external: null,
      consumer: null,
    }));
    rig.create({ sources });
    const rows = samples(read(), "jetstream_stream_source_lag").map(
      ({ labels }) => `${labels["source_name"]} ${labels["source_index"]}`,
    );
    expect(rows.sort()).toEqual(["O 1", "O undefined", "P undefined"]);
  });

  test("rows of each kind are limited, and the omitted ones are counted", () => {
    for (let number = 0; number < 5; number++) {
      rig.create({ name: `S${number}`, subjects: [`s${number}`] });
    }
    const families = read("limit=2");
    expect(samples(families, "jetstream_stream_last_seq").length).toBe(2);
    const left = samples(families, "midge_metrics_left_out");
    expect(left.find(({ labels }) => labels["kind"] === "streams")?.value).toBe(3);
    expect(value(families, "jetstream_server_total_streams")).toBe(5);
    expect(read("streams=0&consumers=0").has("jetstream_stream_last_seq")).toBe(false);
  });

  test("account metrics do not iterate over the account's streams", () => {
    const walk = spyOn(rig.account(), "usage");
    expect(value(read(), "jetstream_account_max_memory")).toBe(100);
    expect(walk).not.toHaveBeenCalled();
  });

  test("per-client rows replace the totals on request", () => {
    view.open = [connectionOf(7, { name: "reader", pendingBytes: 30 })];
    expect(samples(read(), "gnatsd_connz_pending_bytes")).toEqual([
      { name: "gnatsd_connz_pending_bytes", labels: { server_id: "eyes" }, value: 30 },
    ]);
    expect(samples(read("connections=1"), "gnatsd_connz_pending_bytes")).toMatchObject([
      { labels: { cid: "7", name: "reader", account: "$G" }, value: 30 },
    ]);
  });

  test("connections to one server are one row", () => {
    const route = {
      serverId: "N1",
      isDialled: true,
      isConfigured: true,
      import: null,
      export: null,
      compression: "off",
    };
    view.routeRecords = [1, 2].map((id) => ({
      ...route,
      connection: connectionOf(id, { name: "two", pendingBytes: 5, rttNanos: id * 1000 }),
    }));
    const families = read();
    expect(samples(families, "midge_route_pending_bytes")).toEqual([
      {
        name: "midge_route_pending_bytes",
        labels: { server_id: "eyes", remote_name: "two" },
        value: 10,
      },
    ]);
    expect(value(families, "midge_route_rtt_seconds")).toBe(0.000_002);
    expect(value(families, "gnatsd_routez_num_routes")).toBe(2);
  });

  test("links to leaf nodes and clusters have their rows", () => {
    const connection = connectionOf(3, { name: "edge", rttNanos: 2_000_000 });
    view.leafnodeRecords = [{ connection, isSpoke: false, isIsolated: false, compression: "off" }];
    const gateway = { connection, cluster: "west", serverId: "N2", isConfigured: true };
    view.gatewaysShown = {
      name: "east",
      host: "",
      port: 1,
      inbound: [],
      urlsOf: () => [],
      outbound: [{ ...gateway, interest: noInterest }],
    };
    const families = read();
    expect(value(families, "gnatsd_leafz_conn_rtt")).toBe(0.002);
    expect(samples(families, "gnatsd_gatewayz_outbound_gateway_conn_uptime_seconds")).toMatchObject(
      [{ labels: { gateway_name: "east", remote_gateway_name: "west", cid: "3" } }],
    );
    expect(second).toBe(1_000_000_000n);
  });

  test("the prefix can be changed to the exporter's, and an invalid one is rejected", () => {
    const families = read("prefix=nats");
    expect(value(families, "nats_varz_connections")).toBe(2);
    expect(value(families, "nats_server_total_streams")).toBe(0);
    expect(get("prefix=a-b").status).toBe(400);
    expect(get("limit=x").status).toBe(400);
  });

  test("works without JetStream", () => {
    view.streams = null;
    view.jetStreamStatus = null;
    expect(value(read(), "jetstream_server_jetstream_disabled")).toBe(1);
  });
});
