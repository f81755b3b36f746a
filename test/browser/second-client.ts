// Checks that an action applies to what the user saw, while a second client changes the same data.

import { jetstream } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { Objm } from "@nats-io/obj";
import { headers, type NatsConnection } from "@nats-io/transport-node";
import { expand } from "./actions.ts";
import { confirm, ensure, goTo, openDialog, outcome, panelOf } from "./browser-checks.ts";
import { openKey } from "./buckets.ts";
import type { Workplace } from "./workplace.ts";

export async function fill(
  connection: NatsConnection,
  subject: string,
  count: number,
): Promise<void> {
  const client = jetstream(connection);
  await Promise.all(Array.from({ length: count }, () => client.publish(subject, "m")));
}

function addDeadLetter(connection: NatsConnection, subject: string, original: string) {
  const block = headers();
  block.set("Nats-Dead-Letter-Reason", "terminated");
  block.set("Nats-Dead-Letter-Subject", original);
  return jetstream(connection).publish(subject, "job", { headers: block });
}

async function checkStreamEdit(place: Workplace): Promise<void> {
  const { account, connection, manager, page, replicas } = place;
  const description = "two\nlines";
  await manager.streams.add({ name: "EDITED", max_msgs: 10, description, num_replicas: replicas });
  await goTo(page, `#/stream/${account}/EDITED`);
  let dialog = await openDialog(page, "Edit stream", { max_age: "1h" });
  await manager.streams.update("EDITED", { max_msgs: 1000 });
  await fill(connection, "EDITED", 500);
  await confirm(dialog, "Edit stream");
  await outcome(page, "Updated the stream EDITED.");
  const { config, state } = await manager.streams.info("EDITED");
  const kept = [config.max_msgs, config.max_age, config.description, state.messages];
  ensure(kept.join() === [1000, 3600e9, description, 500].join(), `the stream has ${kept}`);

  dialog = await openDialog(page, "Edit stream", { max_msgs: "100", max_age: "unlimited" });
  await manager.streams.update("EDITED", { max_msgs: 2000 });
  await confirm(dialog, "Edit stream");
  await dialog.getByText("Maximum messages is now 2000, and you entered 100").waitFor();
  await confirm(dialog, "Edit stream anyway");
  await dialog.getByText("permanently deletes 400 messages").waitFor();
  ensure((await manager.streams.info("EDITED")).state.messages === 500, "it did not wait");
  await confirm(dialog, "Edit stream anyway");
  await dialog.waitFor({ state: "detached" });
  const after = await manager.streams.info("EDITED");
  ensure(after.state.messages === 100 && after.config.max_age === 0, "the edit was not saved");
}

async function checkConsumerEdit(place: Workplace): Promise<void> {
  const { account, connection, manager, page, replicas } = place;
  await manager.streams.add({
    name: "WANTED",
    subjects: ["wanted.*"],
    retention: "interest",
    num_replicas: replicas,
  });
  const config = { durable_name: "c", ack_policy: "explicit", filter_subject: "wanted.a" } as const;
  await manager.consumers.add("WANTED", config);
  await goTo(page, `#/stream/${account}/WANTED/c`);
  let dialog = await openDialog(page, "Edit consumer", { description: "billing" });
  await manager.consumers.update("WANTED", "c", { filter_subject: "wanted.*" });
  await fill(connection, "wanted.b", 40);
  await confirm(dialog, "Edit consumer");
  await outcome(page, "Updated the consumer c.");
  const saved = await manager.consumers.info("WANTED", "c");
  ensure(saved.num_pending === 40 && saved.config.description === "billing", "the filter returned");
  dialog = await openDialog(page, "Edit consumer", { filter_subjects: "wanted.a" });
  await confirm(dialog, "Edit consumer");
  await dialog.getByText("That is up to 40 messages.").waitFor();
  await confirm(dialog, "Cancel");
  dialog = await openDialog(page, "Delete consumer");
  await manager.consumers.delete("WANTED", "c");
  await manager.consumers.add("WANTED", config);
  await confirm(dialog, "Delete consumer");
  await dialog.getByText("consumer c has been deleted and created again").waitFor();
  await confirm(dialog, "Cancel");
}

async function checkKeyAndObject(place: Workplace): Promise<void> {
  const { account, connection, page, replicas } = place;
  const bucket = await new Kvm(connection).create("raced", { replicas });
  await bucket.put("k", "old");
  await openKey(page, "raced", "k", account);
  let dialog = await openDialog(page, "Delete key");
  await bucket.put("k", "new");
  await page.getByText("revision 2").first().waitFor();
  await confirm(dialog, "Delete key");
  await dialog.getByText("another client has written it since revision 1").waitFor();
  await confirm(dialog, "Cancel");
  ensure((await bucket.get("k"))?.string() === "new", "the new value is lost");

  const store = await new Objm(connection).create("raced", { replicas });
  await store.putBlob({ name: "a" }, Buffer.from("old"));
  await goTo(page, `#/stream/${account}/OBJ_raced`);
  dialog = await openDialog(page, "Delete object");
  await store.putBlob({ name: "a" }, Buffer.from("new"));
  await confirm(dialog, "Delete object");
  await dialog.getByText("another client has written it").waitFor();
  await confirm(dialog, "Cancel");
  ensure(Buffer.from((await store.getBlob("a")) ?? []).toString() === "new", "the object is lost");
}

async function checkMessages(place: Workplace): Promise<void> {
  const { account, connection, manager, page, replicas } = place;
  await manager.streams.add({ name: "AGAIN", num_replicas: replicas });
  await fill(connection, "AGAIN", 3);
  await goTo(page, `#/stream/${account}/AGAIN`);
  await expand(/^3 AGAIN/)(page);
  let dialog = await openDialog(page, "Delete message");
  await manager.streams.delete("AGAIN");
  await page.getByText("stream not found").waitFor();
  ensure((await page.getByRole("button", { name: "Purge…" }).count()) === 0, "its buttons stay");
  await manager.streams.add({ name: "AGAIN", num_replicas: replicas });
  await fill(connection, "AGAIN", 5);
  await confirm(dialog, "Delete message");
  await dialog.getByText("stream AGAIN has been deleted and created again").waitFor();
  await confirm(dialog, "Cancel");

  await page.getByText("1 to 5").waitFor();
  dialog = await openDialog(page, "Purge");
  await fill(connection, "AGAIN", 2);
  await confirm(dialog, "Purge");
  await outcome(page, "Purged 5 messages.");
  ensure((await manager.streams.info("AGAIN")).state.messages === 2, "unseen messages were purged");
  await page.locator(".messages summary", { hasText: /^5 AGAIN/ }).waitFor({ state: "detached" });
}

async function checkDeadLetters(place: Workplace): Promise<void> {
  const { account, connection, manager, page, replicas } = place;
  await manager.streams.add({ name: "LETTERS", subjects: ["letters.*"], num_replicas: replicas });
  await manager.streams.add({ name: "ORIGIN", num_replicas: replicas });
  const add = () => addDeadLetter(connection, "letters.dead", "ORIGIN");
  await fill(connection, "letters.plain", 1);
  await Promise.all([add(), add()]);
  await fill(connection, "letters.plain", 1);
  await goTo(page, `#/stream/${account}/LETTERS`);
  let dialog = await openDialog(page, "Discard all");
  await Promise.all([add(), add(), add()]);
  await page.getByLabel("Select dead letter 7").waitFor({ state: "attached" });
  await confirm(dialog, "Discard all");
  await outcome(page, "Discarded 2 of 2.");

  await page.getByLabel("Select dead letter 5").check();
  await page.getByLabel("Select dead letter 6").check();
  dialog = await openDialog(page, "Resend selected");
  await manager.streams.deleteMessage("LETTERS", 5);
  await confirm(dialog, "Resend selected");
  await outcome(page, "Resent 1 of 2 (1 no longer stored).");

  await addDeadLetter(connection, "letters.dead", "nowhere");
  await panelOf(page, "Dead letters").getByLabel("Select dead letter 8").waitFor();
  dialog = await openDialog(page, "Resend all");
  await confirm(dialog, "Resend all");
  await dialog.getByText(/Resent 1 of 2, then stopped\. Dead letter 8/).waitFor();
  await confirm(dialog, "Cancel");
}

export async function checkSecondClient(place: Workplace): Promise<void> {
  for (const [name, check] of [
    ["an edit of a stream saves only its changes, and asks before it deletes", checkStreamEdit],
    ["an edit of a consumer keeps another client's filter", checkConsumerEdit],
    ["a key or an object that was replaced meanwhile is not deleted", checkKeyAndObject],
    ["a deletion or a purge spares messages that the user has not seen", checkMessages],
    ["dead letters that arrive or leave during a dialog are left alone", checkDeadLetters],
  ] as const) {
    await place.checks.check(name, () => check(place));
  }
}
