// Tests midge/node from its sources. test/acceptance/package.test.ts tests it as an installed
// package.

import { expect, test } from "bun:test";
import { foundNode, node } from "../../support/find-node.ts";

test.if(foundNode !== null)("a Node.js program starts a server, uses it and stops it", () => {
  const program = `
    const { startServer } = require("../../../src/node/index.cjs");
    startServer({ name: "mine", httpPort: 0 }).then(async (server) => {
      const varz = await (await fetch(server.monitorUrl + "/varz")).json();
      await server.stop();
      console.log(varz.server_name, varz.port === server.port);
    });`;
  const done = Bun.spawnSync([node, "-e", program], { cwd: import.meta.dir });
  expect(done.stdout.toString(), done.stderr.toString()).toBe("mine true\n");
  expect(done.exitCode).toBe(0);
});

test.if(foundNode !== null)("a Node.js program stops and starts a member of a cluster", () => {
  const program = `
    require("../../../src/node/index.cjs").startCluster().then(async (cluster) => {
      const member = cluster.servers[1];
      for (const step of [member.stop, member.start, cluster.stop]) {
        await step();
        console.log(member.isRunning, await fetch(member.monitorUrl + "/healthz").then(({ status }) => status, () => "down"));
      }
    });`;
  const done = Bun.spawnSync([node, "-e", program], { cwd: import.meta.dir });
  expect(done.stdout.toString(), done.stderr.toString()).toBe("false down\ntrue 200\nfalse down\n");
});
