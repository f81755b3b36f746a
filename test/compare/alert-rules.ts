// Builds a promtool rule test for deploy/alerts.yaml. Its input is what real servers export, first
// while they are healthy and then after a failure, so that the test notices if a metric or label is
// renamed.

import { resolve } from "node:path";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { checkNames } from "../../src/monitor/diagnosis/checks.ts";
import { alertedSeverities, declaredAlerts } from "../support/alert-selectors.ts";
import { ServerMesh } from "../support/server-mesh.ts";
import { waitUntil } from "../support/wait-until.ts";

export const rulesFile: string = resolve(import.meta.dir, "../../deploy/alerts.yaml");
const waitMillis = 30_000;

type Samples = ReadonlyMap<string, number>;

async function scrape(mesh: ServerMesh): Promise<Samples> {
  const response = await fetch(`http://127.0.0.1:${mesh.at(0).monitoringPort}/metrics`);
  const lines = (await response.text()).matchAll(/^(midge_(?:diagnostics|peer_up)\{.*\}) (\d+)$/gm);
  return new Map(Array.from(lines, ([, series = "", value]) => [series, Number(value)]));
}

/** The cause changes with every scrape, and the alert must fire without interruption. */
function changingCause(
  alertname: string,
  inputs: Readonly<Record<string, string>>,
  summary: string,
  description: string,
): object {
  const labels = { job: "midge", server_id: "a" };
  return {
    name: `${alertname} with a changing cause`,
    interval: "1m",
    input_series: Object.entries(inputs).map(([series, values]) => ({
      series: series.replace("{", '{job="midge",server_id="a",'),
      values,
    })),
    promql_expr_test: [6, 7, 8, 9].map((minute) => ({
      expr: 'count by (alertname) (ALERTS{alertstate="firing"})',
      eval_time: `${minute}m`,
      exp_samples: [{ labels: `{alertname="${alertname}"}`, value: 1 }],
    })),
    alert_rule_test: [
      {
        alertname,
        eval_time: "9m",
        exp_alerts: [
          {
            exp_labels: { ...labels, severity: "warning" },
            exp_annotations: { summary, description },
          },
        ],
      },
    ],
  };
}

const changingCauses: readonly object[] = [
  changingCause(
    "MidgeServerSaturated",
    {
      'midge_diagnostics{check="server_saturated",severity="warning"}': "1+0x9",
      'midge_busy_seconds_total{kind="routing"}': "0+30x9",
      'midge_busy_seconds_total{kind="storing"}': "0 31 61 89 119 150 180 208 238 273",
    },
    "a: the event loop is saturated, mostly by storing",
    "All clients are delayed. Run midge top to find the account, connection and stream.",
  ),
  changingCause(
    "MidgeTieredStorageStalled",
    {
      'midge_diagnostics{check="tier_unavailable",severity="error"}': "1 0 1 0 1 0 1 0 1 0",
      'midge_diagnostics{check="tier_lagging",severity="warning"}': "0 1 0 1 0 1 0 1 0 1",
    },
    "a: tiered storage is failing or behind (tier_lagging)",
    "The local disk fills up, and consumers of old messages may wait. Check the object store and max_remote_bytes.",
  ),
];

function hasFinding(samples: Samples, check: string): boolean {
  return [...samples].some(([series, value]) => series.includes(`check="${check}`) && value > 0);
}

/**
 * Returns the samples of a healthy cluster, of a consumer before and after it misses a message, and
 * of a killed server with a stalled consumer.
 */
async function realSamples(): Promise<Record<"healthy" | "near" | "missed" | "failed", Samples>> {
  await using mesh = await ServerMesh.start(
    [0, 1, 2].map((at) => ({ config: `server_tags: [t${at}], jetstream { store_dir: streams }` })),
  );
  const connection = await connect({ port: mesh.at(0).port });
  const manager = await jetstreamManager(connection, { timeout: 1000, checkAPI: false });
  for (const name of ["t0", "t2"]) {
    const config = { name, placement: { cluster: "mesh", tags: [name] } };
    await waitUntil(name, () => manager.streams.add(config).catch(() => null), waitMillis);
  }
  const until = (what: string, condition: (samples: Samples) => boolean): Promise<Samples> =>
    waitUntil(
      what,
      () => scrape(mesh).then((samples) => condition(samples) && samples),
      waitMillis,
    );
  const healthy = await until("a healthy cluster", (samples) => !hasFinding(samples, ""));
  await manager.streams.update("t0", { max_msgs: 1 });
  await manager.consumers.add("t0", { durable_name: "late", ack_policy: "explicit" });
  await jetstream(connection).publish("t0");
  const near = await until("a backlog", (samples) => hasFinding(samples, "consumer_near_limit"));
  await jetstream(connection).publish("t0");
  await manager.streams.purge("t0");
  const missed = await until("a loss", (samples) => hasFinding(samples, "consumer_missed"));
  await manager.consumers.delete("t0", "late");
  await manager.streams.update("t0", { max_msgs: -1 });
  await manager.consumers.add("t0", {
    durable_name: "c",
    ack_policy: "explicit",
    max_ack_pending: 1,
    ack_wait: 1e9,
  });
  await jetstream(connection).publish("t0");
  await (await jetstream(connection).consumers.get("t0", "c")).next();
  await connection.close();
  mesh.at(2).signal("SIGKILL");
  const isSettled = (samples: Samples): boolean =>
    hasFinding(samples, "stream_no_quorum") &&
    hasFinding(samples, "consumer_stalled") &&
    !hasFinding(samples, "health");
  return { healthy, near, missed, failed: await until("the failure", isSettled) };
}

/**
 * Each sample keeps its value for this many minutes, after which exactly these alerts must be
 * firing.
 */
function testCase(
  name: string,
  samples: Samples,
  minutes: number,
  alerts: readonly string[],
): object {
  const values = (value: number): string =>
    `${`${value} `.repeat(minutes)}${"0 ".repeat(20 - minutes)}`.trim();
  return {
    name,
    interval: "1m",
    input_series: Array.from(samples, ([series, value]) => ({ series, values: values(value) })),
    promql_expr_test: [
      {
        expr: 'count by (alertname) (ALERTS{alertstate="firing"})',
        eval_time: `${minutes - 1}m`,
        exp_samples: alerts.map((alert) => ({ labels: `{alertname="${alert}"}`, value: 1 })),
      },
    ],
  };
}

/** Returns the test file as JSON, which is valid YAML. */
export async function alertRuleTest(): Promise<string> {
  const { healthy, near, missed, failed } = await realSamples();
  const withFinding = (check: string, severity: string): Samples =>
    new Map(
      Array.from(healthy, ([series, value]) => [
        series,
        series.includes(`check="${check}",severity="${severity}`) ? 1 : value,
      ]),
    );
  const tests = [
    testCase("healthy", healthy, 15, []),
    testCase("failed", failed, 15, [
      "MidgeConsumerStuck",
      "MidgeServerDown",
      "MidgeStreamWithoutQuorum",
    ]),
    testCase("failed for one scrape", failed, 1, []),
    testCase("a burst near a limit", near, 4, []),
    testCase("a lasting backlog near a limit", near, 15, ["MidgeConsumerNearLimit"]),
    testCase("a missed message", missed, 1, ["MidgeConsumerMissedMessages"]),
    testCase("a missed message, later", missed, 15, ["MidgeConsumerMissedMessages"]),
    testCase("not scraped", new Map([['up{job="midge"}', 0]]), 15, ["MidgeScrapeFailing"]),
    ...changingCauses,
    testCase("a full account", withFinding("publishes_rejected", "error"), 1, [
      "MidgeLimitReached",
    ]),
    testCase("one large message", withFinding("publishes_rejected", "warning"), 2, []),
    // The alert of `server_down` reads another metric, and the case "failed" covers it.
    ...checkNames
      .filter((check) => check !== "server_down")
      .flatMap((check) =>
        alertedSeverities.map((severity) =>
          testCase(
            `${check} ${severity}`,
            withFinding(check, severity),
            15,
            declaredAlerts(check, severity),
          ),
        ),
      ),
  ];
  return JSON.stringify({ rule_files: [rulesFile], evaluation_interval: "1m", tests }, null, 1);
}
