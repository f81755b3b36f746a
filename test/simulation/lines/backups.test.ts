// Tests that a backup and a restore continue while their chunks are crossing a thin line.

import { expect, test } from "bun:test";
import { api, HubAndEdge } from "./hub-and-edge.ts";

test("a stream is backed up and restored although each chunk needs over five seconds on the line", async () => {
  const pair = new HubAndEdge({ roundTripMillis: 300, bitsPerSecond: 160_000 });
  const { servers, atEdge, atHub } = pair;
  const request = async (subject: string, body: string): Promise<string> =>
    (await servers.finish(atEdge.request(subject, body, "", 20_000)))?.body ?? "no reply";
  const chunks: string[] = [];
  let status: string | null = null;
  atEdge.subscribe("chunks", ({ body, reply, headers }) => {
    chunks.push(body);
    status = body === "" ? headers : null;
    if (reply !== "") {
      atEdge.publish(reply, "");
    }
  });
  await servers.run(5000);
  await pair.origin("S", 45, 10_000, { storage: "file" });
  const wanted = { deliver_subject: "chunks", window_size: 256 * 1024 };
  const { config, state } = JSON.parse(
    await request("$JS.hub.API.STREAM.SNAPSHOT.S", JSON.stringify(wanted)),
  );
  await servers.millisUntil(() => status !== null, 60_000);
  expect<unknown>(status).toContain("204");
  await api(servers, atHub, "STREAM.DELETE.S");
  const restore = await request("$JS.hub.API.STREAM.RESTORE.S", JSON.stringify({ config, state }));
  for (const chunk of chunks) {
    await request(JSON.parse(restore).deliver_subject, chunk);
  }
  expect((await api(servers, atHub, "STREAM.INFO.S")).state.messages).toBe(45);
}, 60_000);
