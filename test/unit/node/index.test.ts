// Tests midge/node from its sources. test/acceptance/package.test.ts tests it as an installed package.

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
