// Chooses the consumers of a simulated run and their configurations.

import type { SimulatedRandom } from "../host/simulated-random.ts";
import type { Retention } from "./stream-rules.ts";

export interface ConsumerPlan {
  readonly name: string;
  /** In a group, each message goes to one of the members. */
  readonly delivery: "pull" | "push" | "group";
  readonly ackPolicy: "explicit" | "all" | "none";
  readonly hasFlowControl: boolean;
}

const ackWaitMillis = 1500;
export const heartbeatMillis = 500;

export function plansOf(retention: Retention, random: SimulatedRandom): readonly ConsumerPlan[] {
  const delivery = random.pick(["push", "push", "group"] as const);
  const hasFlowControl = delivery === "push" && random.isOne(2);
  if (retention === "workqueue") {
    return random.isOne(2)
      ? [{ name: "C", delivery: "pull", ackPolicy: "explicit", hasFlowControl: false }]
      : [{ name: "C", delivery, ackPolicy: "explicit", hasFlowControl }];
  }
  const ackPolicy = random.pick(["explicit", "all", "none"] as const);
  return [
    { name: "C", delivery: "pull", ackPolicy: "explicit", hasFlowControl: false },
    // With AckAll, one member would also acknowledge the messages of the others.
    {
      name: "D",
      delivery,
      ackPolicy: delivery === "group" && ackPolicy === "all" ? "explicit" : ackPolicy,
      hasFlowControl,
    },
  ];
}

export function configOf({ name, delivery, ackPolicy, hasFlowControl }: ConsumerPlan): object {
  const push = {
    deliver_subject: `push.${name}`,
    ...(delivery === "group" ? { deliver_group: "g" } : { idle_heartbeat: heartbeatMillis * 1e6 }),
    ...(hasFlowControl ? { flow_control: true } : {}),
  };
  return {
    durable_name: name,
    deliver_policy: "all",
    ack_policy: ackPolicy,
    ...(ackPolicy === "none" ? {} : { ack_wait: ackWaitMillis * 1e6 }),
    max_deliver: -1,
    replay_policy: "instant",
    ...(delivery === "pull" ? {} : push),
  };
}
