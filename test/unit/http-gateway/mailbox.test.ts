import { expect, test } from "bun:test";
import { Mailbox } from "../../../src/http-gateway/mailbox.ts";

test("a full mailbox returns the messages before the first one that it dropped, and then fails", async () => {
  const mailbox = new Mailbox();
  const header = new Uint8Array(0);
  const add = (subject: string, bytes: number): void =>
    mailbox.add({
      kind: "message",
      subject,
      sid: "1",
      reply: "",
      header,
      payload: new Uint8Array(bytes),
    });
  add("large", 20e6);
  add("small", 1);
  add("dropped", 20e6);
  expect((await mailbox.take()).map(({ subject }) => subject)).toEqual(["large", "small"]);
  add("late", 1);
  expect(await mailbox.take().catch(String)).toContain("too many unread messages");
});
