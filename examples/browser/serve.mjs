// Serves a chat page and starts a server with a WebSocket listener. Bun bundles the page's script.

import { createServer } from "midge";
import page from "./index.html";

const web = Bun.serve({
  hostname: "127.0.0.1",
  port: 0,
  development: false,
  routes: { "/": page, "/websocket-url": () => new Response(server.websocketUrl) },
});
const server = await createServer({
  config: `websocket { port: -1, no_tls: true, allowed_origins: ["${web.url.origin}"] }`,
});
console.log(`Open ${web.url} in two tabs. Press Ctrl+C to stop.`);
