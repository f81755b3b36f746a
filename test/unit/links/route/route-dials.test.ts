import { expect, test } from "bun:test";
import { defaultOptions } from "../../../../src/config/options/options.ts";
import { RouteDials } from "../../../../src/links/route/route-dials.ts";
import { emptyLinkInfo } from "../../../../src/protocol/server-info.ts";
import { PlayedPeer } from "./played-peer.ts";
import { peerUrl, RouteRig } from "./route-rig.ts";

test("a configured address gets its answer even if its server was announced and dialled all routes itself", async () => {
  const rig = new RouteRig();
  const host = rig.simulation.machine("10.0.0.2").begin();
  const routedIds: string[] = [];
  let connections = 0;
  using dials = new RouteDials({
    network: host.network,
    resolver: host.network,
    clock: host.clock,
    timers: host.timers,
    random: host.random,
    log: host.log,
    options: () => defaultOptions,
    onProgress: () => undefined,
    onPrivate: () => undefined,
    mesh: () => ({
      routedIds,
      isMissing: () => false,
      isConfirmed: (id) => routedIds.includes(id),
      needsOf: (id) => (routedIds.includes(id) ? { accounts: [], isDialledHere: false } : null),
    }),
    open: (socket, { target }) => {
      connections += 1;
      target.reached({ ...emptyLinkInfo, serverId: "Nb", serverName: "b" }, false);
      target.abandoned("", "duplicate");
      return new PlayedPeer("a").opened(socket);
    },
  });
  dials.configure([peerUrl]);
  await rig.run(100);
  expect(dials.unanswered([peerUrl])).toEqual([peerUrl]);

  rig.listen(new PlayedPeer("b"));
  dials.learn({ serverId: "Nb", serverName: "b", url: peerUrl }, 0);
  routedIds.push("Nb");
  dials.update();
  await rig.run(3000);
  expect(dials.unanswered([peerUrl])).toEqual([]);
  dials.update();
  await rig.run(3000);
  expect(connections).toBe(1);
});
