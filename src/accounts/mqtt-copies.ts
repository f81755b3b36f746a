// Extends a deny list to the subjects under `$MQTT.` on which the server stores and forwards the
// messages of MQTT clients, because a wildcard subscription would receive denied messages there.

import type { SubjectLists } from "../config/options/user-options.ts";
import { collide } from "../subjects/overlap.ts";
import { mqttCarriers, mqttCopyPrefixes } from "../subjects/reserved.ts";
import { subjectsOfEntries } from "../subjects/subscribe-rules.ts";

/** A copy stays permitted if an allow entry under `$MQTT.` names it. */
export function denyingMqttCopies(lists: SubjectLists): SubjectLists {
  const { allow, deny } = lists;
  const topics = deny.filter((entry) => !/^\$(?:JS|MQTT|SYS)\./.test(entry));
  if (topics.length === 0) {
    return lists;
  }
  const copies = [
    ...mqttCarriers,
    ...mqttCopyPrefixes.flatMap((prefix) => topics.map((entry) => prefix + entry)),
  ];
  const named = subjectsOfEntries(allow ?? []).filter((entry) => entry.startsWith("$MQTT."));
  const isNamed = (copy: string): boolean =>
    named.length > 0 &&
    subjectsOfEntries([copy]).some((pattern) => named.some((entry) => collide(entry, pattern)));
  return { allow, deny: [...deny, ...copies.filter((copy) => !isNamed(copy))] };
}
