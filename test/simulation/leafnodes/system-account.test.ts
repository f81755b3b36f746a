// Tests two JetStream clusters, one of which is a leaf node of the other and shares its system
// account.

import { expect, test } from "bun:test";
import {
  defaultLeafnodeOptions,
  defaultLeafnodeRemote,
} from "../../../src/config/options/leafnode-options.ts";
import type { Options } from "../../../src/config/options/options.ts";
import type { Received } from "../host/simulated-client.ts";
import { StreamCluster } from "../streams/support/stream-cluster.ts";

const leafnodePort = 7422;
const [hub, leaf] = [0, 1];
const system = "$SYS";

const success = ({ body }: Received): string | null =>
  body === "" || body.includes('"error"') ? null : body;

function startAll(
  servers: StreamCluster,
  domains: readonly [string, string],
  hasStreamsBelow = true,
): void {
  const url = {
    scheme: "nats",
    host: "10.0.0.1",
    port: leafnodePort,
    user: "sys",
    password: "sys",
  };
  const remote = { ...defaultLeafnodeRemote, urls: [url], account: system };
  const ofAll = { ...defaultLeafnodeRemote, urls: [{ ...url, user: "", password: "" }] };
  const links: readonly Options["leafnodes"][] = [
    { ...defaultLeafnodeOptions, listen: { host: "0.0.0.0", port: leafnodePort } },
    { ...defaultLeafnodeOptions, remotes: [remote, ofAll] },
  ];
  for (const at of [hub, leaf]) {
    const { jetStream } = servers.options(at);
    const domain = domains[at] ?? "";
    const leafnodes = links[at] ?? null;
    const isEnabled = at === hub || hasStreamsBelow;
    const streams = { ...jetStream, domain, isEnabled };
    servers.start(at, { gateway: null, leafnodes, jetStream: streams });
  }
}

test("streams of different domains stay apart", async () => {
  const servers = new StreamCluster(1, [], {}, ["hub", "leaf"]);
  await servers.play(async () => {
    startAll(servers, ["hub", "leaf"]);
    const administrators = [hub, leaf].map((at) => servers.administrator(at));
    await servers.pause(15_000);
    for (const [at, administrator] of administrators.entries()) {
      let answers = 0;
      const isLast = (): boolean => ++answers === 2;
      // Both are in one system account.
      expect(await administrator.requestMany("$SYS.REQ.SERVER.PING", "", isLast)).not.toBeNull();
      expect(servers.complaintsOf(at).join()).not.toContain("Configure different domains");
      const name = `OF${at}`;
      const made = await servers.ask(at, `$JS.API.STREAM.CREATE.${name}`, { name }, success);
      expect(made).toContain(`"name":"${at === hub ? "hub" : "leaf"}"`);
      const names = await servers.ask(at, "$JS.API.STREAM.NAMES", "", success);
      expect(JSON.parse(names).streams).toEqual([name]);
    }
  });
});

test("a leaf node without JetStream creates streams in its hub's cluster", async () => {
  const servers = new StreamCluster(1, [], {}, ["hub", "leaf"]);
  await servers.play(async () => {
    startAll(servers, ["one", "one"], false);
    const config = { name: "S", subjects: ["s"] };
    const made = await servers.ask(leaf, "$JS.API.STREAM.CREATE.S", config, success);
    expect(made).toContain('"name":"hub"');
    await servers.ask(leaf, "s", "from below", ({ body }) => /"seq":\s*[1-9]/.test(body) || null);
  });
});
