// Tests that an account can hide the subjects under `$MQTT.` from wildcards in the first token.

import { expect, test } from "bun:test";
import { describeFabrics } from "./fabric-implementations.ts";
import { Stage } from "./fabric-stage.ts";

const patterns = [">", "*.>", "*.log.a", "$MQTT.>", "$MQTT.*.a", "$MQTT.log.*", "$MQTT.log.a", "*"];

describeFabrics("hidden MQTT subjects", (implementation) => {
  function subscribed(subjects: readonly string[]) {
    const here = new Stage(implementation.create(1));
    const client = here.client();
    client.send(subjects.map((subject, sid) => `SUB ${subject} ${sid}\r\n`).join(""));
    const receivers = (subject: string): (string | undefined)[] => {
      here.publish(subject, "");
      const frames = [...client.received().matchAll(/^MSG \S+ (\d+)/gm)];
      return frames.map(([, sid]) => subjects[Number(sid)]);
    };
    return { here, receivers };
  }

  test.each([
    ["$MQTT.log.a", ["$MQTT.>", "$MQTT.*.a", "$MQTT.log.*", "$MQTT.log.a"]],
    ["$MQTT.log.b.c", ["$MQTT.>"]],
    ["$MQTT.x", ["$MQTT.>"]],
    ["$MQTT", [">", "*"]],
    ["$MQTTS.log.a", [">", "*.>", "*.log.a"]],
    ["a.$MQTT.log", [">", "*.>"]],
  ])("%s reaches %j, whatever was cached before", (subject, expected) => {
    const { here, receivers } = subscribed(patterns);
    for (let count = 0; count < 3; count++) {
      expect(receivers(subject)).toContain(">");
    }
    here.fabric.hideMqttSubjects(here.account);
    for (let count = 0; count < 3; count++) {
      expect(receivers(subject)).toEqual(expected);
    }
  });

  test("a wildcard alone is no interest in them", () => {
    const { here, receivers } = subscribed([">"]);
    here.fabric.hideMqttSubjects(here.account);
    expect(receivers("$MQTT.log.a")).toEqual([]);
    expect(here.fabric.hasInterest(here.account, "$MQTT.log.a")).toBe(false);
    expect(here.fabric.hasInterest(here.account, "log.a")).toBe(true);
  });
});
