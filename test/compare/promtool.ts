// Checks /metrics and the alert rules with promtool: bun test/compare/promtool.ts [path of
// promtool]. Exits with 1 on any problem other than style warnings about the metric names that
// existing dashboards rely on.

import { join } from "node:path";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { ServerProcess } from "../support/server-process.ts";
import { alertRuleTest, rulesFile } from "./alert-rules.ts";

const matterOfStyle =
  /^\S+ (?:non-(?:counter metrics should not have "_total"|histogram and non-summary metrics should not have "_count") suffix|metric names should not contain abbreviated units)$/;

const promtool: string = process.argv[2] ?? "promtool";
if (Bun.which(promtool) === null) {
  process.stdout.write("nothing tested: no promtool here (Debian: apt-get install prometheus)\n");
  process.exit(0);
}
await using server = await ServerProcess.start({
  monitoring: true,
  config: "jetstream { store_dir: streams }",
});
const client = await connect({ port: server.port });
const manager = await jetstreamManager(client);
await manager.streams.add({ name: "ORDERS", subjects: ["orders.>"] });
await manager.streams.add({ name: "COPY", mirror: { name: "ORDERS" } });
await manager.consumers.add("ORDERS", { durable_name: "billing" });
await jetstream(client).publish("orders.new", "1");
const page = await fetch(`http://127.0.0.1:${server.monitoringPort}/metrics?connections=1`);
const text = await page.text();
await client.close();

const checked = Bun.spawnSync([promtool, "check", "metrics"], { stdin: Buffer.from(text) });
const said = `${checked.stdout}${checked.stderr}`.split("\n").filter((line) => line !== "");
const faults = said.filter((line) => !matterOfStyle.test(line));
process.stdout.write(`${text.split("\n").length} lines, ${faults.length} faults\n`);
process.stdout.write(faults.map((line) => `${line}\n`).join(""));

const testFile = join(server.directory, "alerts-test.yaml");
await Bun.write(testFile, await alertRuleTest());
const areRulesValid = [
  ["check", "rules", rulesFile],
  ["test", "rules", testFile],
].every(
  (args) => Bun.spawnSync([promtool, ...args], { stdout: "inherit", stderr: "inherit" }).success,
);
process.exitCode = faults.length === 0 && areRulesValid ? 0 : 1;
