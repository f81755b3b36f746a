// Checks the MQTT page, with a device that leaves a persistent session and a retained message.

import { once } from "node:events";
import { connect } from "node:net";
import { waitUntil } from "../support/wait-until.ts";
import { checkAction, expand, isMissing, type Pages } from "./actions.ts";
import { type BrowserChecks, confirm, goTo, openDialog } from "./browser-checks.ts";
import { type TestCluster, waitMillis } from "./test-cluster.ts";

/** The sizes of CONNACK, SUBACK and PUBACK. */
const replyBytes = 4 + 5 + 4;

/** Encodes a short MQTT 3.1.1 packet. Strings get their length prefix. */
export function packet(
  type: number,
  ...parts: readonly (string | readonly number[])[]
): Uint8Array {
  const body = parts.flatMap((part) =>
    typeof part === "string" ? [0, part.length, ...Buffer.from(part)] : part,
  );
  return Uint8Array.from([type, body.length, ...body]);
}

async function runDevice({ mesh }: TestCluster): Promise<void> {
  const { mqtt } = (await mesh.at(1).page("/varz")) as { mqtt: { port: number } };
  const socket = connect(mqtt.port, "127.0.0.1");
  socket.write(packet(0x10, "MQTT", [4, 0xc0, 0, 60], "sensor-7", "app", "secret"));
  await once(socket, "data");
  socket.write(packet(0x82, [0, 1], "commands/#", [1]));
  socket.write(packet(0x33, "rooms/kitchen", [0, 2], [...Buffer.from("21.5")]));
  await waitUntil("the acknowledgements", () => socket.bytesRead >= replyBytes, waitMillis);
  socket.end(packet(0xe0));
}

export async function checkMqtt(
  checks: BrowserChecks,
  cluster: TestCluster,
  pages: Pages,
): Promise<void> {
  const page = pages.user;
  await checks.check(
    "MQTT sessions and retained messages of another server are listed",
    async () => {
      await goTo(page, "#/mqtt");
      await page.getByText("No retained messages.").waitFor();
      await runDevice(cluster);
      await page
        .getByRole("row", { name: /sensor-7 disconnected.*commands\/# \(QoS 1\)/ })
        .waitFor();
      await page.locator("summary", { hasText: /rooms\/kitchen ?QoS 1.*21\.5/ }).waitFor();
      await checks.screenshot(page, "mqtt");
    },
  );
  await checks.check(
    "a session that was used while the dialog was open is not deleted unasked",
    async () => {
      const dialog = await openDialog(page, "Delete session");
      await runDevice(cluster);
      await confirm(dialog, "Delete session");
      await dialog.getByText("sensor-7 has connected or disconnected since").waitFor();
      await page.keyboard.press("Escape");
    },
  );
  await checkAction(checks, cluster, pages, {
    title: "Delete session",
    path: "mqtt",
    isDone: async ({ connection }) => {
      const reply = await connection.request("$MQTT.API.SESSION.LIST", "{}", { timeout: 5000 });
      return reply.json<{ total: number }>().total === 0;
    },
  });
  await checkAction(checks, cluster, pages, {
    title: "Delete retained message",
    path: "mqtt",
    prepare: expand("rooms/kitchen"),
    isDone: ({ manager }) =>
      isMissing(manager.streams.getMessage("$MQTT_rmsgs", { last_by_subj: "$MQTT.rmsgs.>" })),
  });
}
