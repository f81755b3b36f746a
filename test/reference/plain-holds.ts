// Implements the Holds interface of the twin.

import type { Holds, PublishOptions } from "../../src/wasm/fabric.ts";
import { converted, inward, outward } from "./plain-bytes.ts";
import { fromHere, type Source } from "./plain-links.ts";
import type { PlainState } from "./plain-state.ts";

export function plainHolds(
  state: PlainState,
  publish: (message: PublishOptions, from: Source) => number,
): Holds {
  return {
    assign: (subscription, role, key) => {
      state.interest.get(subscription).hold = { role, key };
    },
    release: (message, key, isLocal) =>
      publish(converted(message, inward), { ...fromHere, heldKeys: [0, key], isLocal }),
    setLogsTraffic: (account, isOn) => {
      state.account(account).logsTraffic = isOn;
    },
    get logPosition(): number {
      return state.trafficLog.position;
    },
    get logStartPosition(): number {
      return state.trafficLog.startPosition;
    },
    get logStartMillis(): number {
      return state.trafficLog.startMillis;
    },
    openTally: (account, reply, mutes = false) =>
      state.trafficLog.tallies.open(account, inward(reply), mutes),
    payloadOf: (request) => state.trafficLog.payloadOf(request),
    findInLog: (account, from, matches) =>
      state.trafficLog.read(account, from).find(({ link, millis }) => matches(link, millis))
        ?.position ?? null,
    readLog: (account, from, sinceMillis = 0) =>
      state.trafficLog
        .read(account, from)
        .filter(({ millis }) => millis >= sinceMillis)
        .map((one) => converted(one, outward)),
  };
}
