// Gives a consumer its failover components. This is the only way into leader/ and acks/. A
// standalone server uses them too, because its clients can reconnect behind a leaf node link.

import type { ConsumerFailover } from "../../consumer/failover-hooks.ts";
import { LeaderAcks } from "./acks/leader-acks.ts";
import { LeaderPulls } from "./leader/leader-pulls.ts";

export const consumerFailover: ConsumerFailover = {
  forPulls: (core, receiver) => new LeaderPulls(core, receiver),
  forAcks: (core) => new LeaderAcks(core),
};
