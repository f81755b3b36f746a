// The script of index.html. It watches the bucket status, and lists the result of each job.

import { Kvm } from "@nats-io/kv";
import { wsconnect } from "@nats-io/nats-core";
// The guide writes this file. It becomes part of the page, so every visitor can read the password.
import login from "./login.json";

const notice = document.querySelector("p");
const items = new Map();

function show(entry) {
  items.get(entry.key)?.remove();
  items.delete(entry.key);
  if (entry.operation === "PUT") {
    const item = document.createElement("li");
    item.textContent = `Job ${entry.key} is ${entry.string()}`;
    document.querySelector("ul").prepend(item);
    items.set(entry.key, item);
  }
}

try {
  const client = await wsconnect({
    ...login,
    inboxPrefix: "_INBOX.browser",
    maxReconnectAttempts: -1,
  });
  const status = await new Kvm(client).open("status");
  const watch = await status.watch();
  notice.textContent = "Connected";
  client.closed().then(() => watch.stop());
  for await (const entry of watch) {
    show(entry);
  }
  notice.textContent = "Disconnected. Reload the page.";
} catch (error) {
  notice.textContent = `Cannot watch the jobs: ${error.message || "the connection failed"}`;
}
