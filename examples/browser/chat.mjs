// Publishes and displays chat messages in the browser, with the official client over WebSocket.

import { wsconnect } from "@nats-io/nats-core";

const client = await wsconnect({ servers: await (await fetch("/websocket-url")).text() });
const messages = client.subscribe("chat");
await client.flush();

const form = document.querySelector("form");
form.addEventListener("submit", (event) => {
  event.preventDefault();
  client.publish("chat", form.querySelector("input").value);
  form.reset();
});
form.querySelector("button").disabled = false;

for await (const message of messages) {
  const item = document.createElement("li");
  item.textContent = message.string();
  document.querySelector("ul").append(item);
}
