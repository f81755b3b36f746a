// Checks that copies converge over a line: a mirror with its origin, and a restarted replica with a
// stream that stays busy.

import type { DrawnLine } from "../../host/drawn-line.ts";
import { localReplicas, untilReplicasAgree } from "../support/replica-comparison.ts";
import type { StreamCluster } from "../support/stream-cluster.ts";
import { success } from "../support/workload.ts";

const mirrorName = "MIRROR";
const mirrorTimeoutMillis = 90_000;
const bulkName = "BULK";
const messageBytes = 50_000;
/** More than a log keeps for a server that is down. */
const missedMessages = 60;
const maxBytesPerSecond = 2_500_000;
/** The time for a restart, the routes and an election. */
const rejoinMillis = 6000;

/**
 * Call this before the origin exists. Otherwise the mirror would serve its direct gets, and could
 * return older messages.
 */
export async function createMirror(cluster: StreamCluster, origin: string): Promise<void> {
  const config = { name: mirrorName, mirror: { name: origin }, num_replicas: 3 };
  // The mirror's status in the response may have an error, because there is no origin.
  await cluster.ask(0, `$JS.API.STREAM.CREATE.${mirrorName}`, config, ({ body }) =>
    body.includes('"created"') ? body : null,
  );
}

/** For an origin from which nothing is removed. */
export async function checkMirror(cluster: StreamCluster, origin: string): Promise<void> {
  const wanted = await untilReplicasAgree(cluster, origin);
  const isBehind = (): boolean =>
    localReplicas(cluster, mirrorName)
      .values()
      .some(({ store }) => store.state.messages < wanted.length);
  for (let waited = 0; waited < mirrorTimeoutMillis && isBehind(); waited += 500) {
    await cluster.pause(500);
  }
  const found = await untilReplicasAgree(cluster, mirrorName);
  const wrong = wanted.find(
    ({ sequence, body }, at) => found[at]?.sequence !== sequence || found[at].body !== body,
  );
  if (wrong !== undefined || found.length > wanted.length) {
    throw new Error(
      `the mirror has ${found.length} of ${wanted.length} messages, and differs at ${wrong?.sequence}`,
    );
  }
}

/**
 * The publisher uses up to half of the line, and does not stop until the distant replica is within
 * a few messages of the others.
 */
export async function checkBusyCatchUp(cluster: StreamCluster, line: DrawnLine): Promise<void> {
  const [far = 0] = line.distant;
  const near = far === 0 ? 1 : 0;
  const body = "x".repeat(messageBytes);
  const pauseMillis = (1000 * messageBytes) / Math.min(maxBytesPerSecond, line.bitsPerSecond / 16);
  const stored = (at: number): number =>
    localReplicas(cluster, bulkName).get(at)?.store.state.messages ?? 0;
  const config = { name: bulkName, num_replicas: 3 };
  await cluster.ask(near, `$JS.API.STREAM.CREATE.${bulkName}`, config, success);
  await cluster.stop(far);
  for (let left = missedMessages; left > 0; left--) {
    await cluster.ask(near, bulkName, body, success);
  }
  await cluster.pause(2500);
  cluster.start(far);
  const maxLag = 3 + (line.roundTripMillis + 100) / pauseMillis;
  const maxMessages = 2 * missedMessages + rejoinMillis / pauseMillis;
  for (let sent = 0; stored(near) - stored(far) > maxLag; sent++) {
    if (sent > maxMessages) {
      throw new Error(
        `server ${far} does not catch up: it has ${stored(far)} of ${stored(near)} messages`,
      );
    }
    cluster.client(near).publish(bulkName, body);
    await cluster.pause(pauseMillis);
  }
  await untilReplicasAgree(cluster, bulkName);
}
