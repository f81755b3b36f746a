// Runs the program in a process of its own, and checks which source files it has loaded after
// startup and after each reload.

import { expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { lacks } from "../../support/system-features.ts";

const main = join(import.meta.dir, "../../../src/cli/main.ts");
const fileOf = {
  jetStream: "src/jetstream/stream/stream.ts",
  stores: "src/jetstream/store/file/file-store.ts",
  replication: "src/raft/raft-node.ts",
  metaGroup: "src/jetstream/meta-group/meta-group.ts",
  storeImport: "src/server/store-import.ts",
  s3: "src/host/s3/s3-bucket.ts",
  mqtt: "src/mqtt/mqtt-broker.ts",
  dashboard: "src/dashboard/dashboard.ts",
  httpGateway: "src/http-gateway/http-failure.ts",
  operatorMode: "src/resolver/operator-mode.ts",
  oidc: "src/host/crypto/jose-keys.ts",
  ocsp: "src/tls/ocsp/ocsp-verifier.ts",
  ocspParser: "src/host/tls/bun-ocsp.ts",
  syslog: "src/host/logging/syslog.ts",
  commands: "src/cli/commands.ts",
  links: "src/links/link-session.ts",
  routes: "src/links/route/route-mesh.ts",
  gateways: "src/links/gateway/gateway-mesh.ts",
  leafnodes: "src/links/leafnode-service.ts",
  holding: "src/jetstream/failover/holding.ts",
  monitoring: "src/monitor/pages/varz.ts",
  diagnosis: "src/monitor/diagnosis/local-diagnosis.ts",
  websocket: "src/websocket/websocket-listener.ts",
  websocketHost: "src/host/network/bun-websocket.ts",
  permissionChecks: "src/jetstream/permissions/indirect-writes.ts",
  redirectChecks: "src/jetstream/permissions/redirected-requests.ts",
  chaCha: "node_modules/@noble/ciphers/chacha.js",
  boxes: "node_modules/tweetnacl/nacl-fast.js",
};
const reporter = `process.on("SIGWINCH", () => {
  const loaded = Object.keys(require.cache).join();
  console.error(...${JSON.stringify(Object.values(fileOf))}.filter((file) => loaded.includes(file)), "end of list");
});`;

/**
 * Runs the sources as the executable, which the program recognises by the path of its main file.
 */
function loadedFeatures(...configurations: readonly string[]): Promise<string[][]> {
  return featuresWith(`${reporter} Bun.main = "/$bunfs/root/midge";`, configurations);
}

/**
 * Starts with the first configuration and reloads each of the others. Returns the features that are
 * loaded after each step.
 */
async function featuresWith(
  preload: string,
  configurations: readonly string[],
): Promise<string[][]> {
  await using resources = new AsyncDisposableStack();
  const cwd = mkdtempSync(join(tmpdir(), "midge-on-demand-"));
  resources.defer(() => rmSync(cwd, { recursive: true }));
  const configure = (text = ""): void =>
    writeFileSync(join(cwd, "server.conf"), `listen: "127.0.0.1:-1"\nserver_name: a\n${text}`);
  writeFileSync(join(cwd, "reporter.js"), preload);
  configure(configurations[0]);
  const command = [process.execPath, "--preload=./reporter.js", main, "-c", "server.conf"];
  const server = resources.use(Bun.spawn(command, { cwd, stderr: "pipe" }));
  const log = server.stderr.getReader();
  const readUntil = async (end: string): Promise<string> => {
    let text = "";
    while (!text.includes(end)) {
      const { done, value } = await log.read();
      expect(done, text).toBe(false);
      text += new TextDecoder().decode(value);
    }
    return text;
  };
  const featuresAfter = async (logLine: string): Promise<string[]> => {
    await readUntil(logLine);
    server.kill("SIGWINCH");
    const files = await readUntil("end of list");
    return Object.entries(fileOf).flatMap(([name, file]) => (files.includes(file) ? [name] : []));
  };
  const steps = [await featuresAfter("Server is ready")];
  for (const text of configurations.slice(1)) {
    configure(text);
    server.kill("SIGHUP");
    steps.push(await featuresAfter("Reloaded server configuration"));
  }
  return steps;
}

test("the files that represent the features exist", async () => {
  for (const file of Object.values(fileOf)) {
    expect(await Bun.file(join(import.meta.dir, "../../..", file)).exists(), file).toBe(true);
  }
});

test.skipIf(lacks("signals"))(
  "a plain server loads no feature, and a reload loads only the one that it enables",
  async () => {
    expect(await loadedFeatures("", "jetstream { store_dir: store }")).toEqual([
      [],
      ["jetStream", "stores"],
    ]);
  },
);

test.skipIf(lacks("signals"))(
  "a server whose files can be replaced loads the code for requests at startup",
  async () => {
    expect(await featuresWith(reporter, [""])).toEqual([
      ["monitoring", "permissionChecks", "redirectChecks", "chaCha", "boxes"],
    ]);
  },
);

test.skipIf(lacks("signals"))("listeners load their features at startup", async () => {
  const text = `jetstream { store_dir: store }, mqtt { listen: "127.0.0.1:-1" }, http: "127.0.0.1:-1"`;
  expect(await loadedFeatures(text)).toEqual([
    ["jetStream", "stores", "mqtt", "dashboard", "monitoring", "diagnosis"],
  ]);
});

test.skipIf(lacks("signals"))("a WebSocket listener loads no links", async () => {
  const text = `websocket { listen: "127.0.0.1:-1", no_tls: true }`;
  expect(await loadedFeatures(text)).toEqual([["websocket", "websocketHost"]]);
});

test.skipIf(lacks("signals"))(
  "a reload that adds the first leaf node remote loads the links",
  async () => {
    const text = `leafnodes { remotes: [{ url: "nats://127.0.0.1:7422", disabled: true }] }`;
    expect(await loadedFeatures("", text)).toEqual([
      [],
      ["links", "routes", "gateways", "leafnodes", "holding"],
    ]);
  },
);
