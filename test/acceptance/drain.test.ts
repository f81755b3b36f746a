// Tests on real sockets that a stopping server of a cluster half-closes each kind of connection and
// still processes its input.

import { expect, test } from "bun:test";
import { once } from "node:events";
import { connect as connectTcp, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import { connect } from "@nats-io/transport-node";
import { certificateFiles, serverFiles } from "../support/certificate-files.ts";
import { connectPacket, publishPacket } from "../support/raw-mqtt.ts";
import { frame, handshake, opcode } from "../support/raw-websocket.ts";
import { ServerMesh } from "../support/server-mesh.ts";
import type { ServerProcess } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

interface Transport {
  readonly config: string;
  /** The configuration of the other server. */
  readonly otherConfig?: string;
  /**
   * Returns a socket that stays writable after the server's FIN, with a client that has logged in.
   */
  open(server: ServerProcess): Promise<Socket>;
  publish(subject: string): string | Uint8Array;
}

const jetStream = "jetstream { store_dir: store }";
const login = 'CONNECT {"verbose":false}\r\n';
const publish = (subject: string): string => `PUB ${subject} 0\r\n\r\n`;
const dial = (port: number): Socket => connectTcp({ host: "127.0.0.1", port, allowHalfOpen: true });

async function exchange(socket: Socket, sent: string | Uint8Array): Promise<Socket> {
  socket.write(sent);
  await once(socket, "data");
  return socket;
}

const transports: Record<string, Transport> = {
  TCP: { config: "", open: ({ port }) => exchange(dial(port), login), publish },
  TLS: {
    config: `tls { ${serverFiles}, handshake_first: true }`,
    open: ({ port }) => {
      const options = { host: "127.0.0.1", port, rejectUnauthorized: false, allowHalfOpen: true };
      return exchange(connectTls(options), login);
    },
    publish,
  },
  WebSocket: {
    config: 'websocket { listen: "127.0.0.1:-1", no_tls: true }',
    open: async ({ websocketPort }) => {
      const socket = await exchange(dial(websocketPort), handshake());
      socket.write(frame(opcode.binary, login));
      return socket;
    },
    publish: (subject) => frame(opcode.binary, publish(subject)),
  },
  MQTT: {
    config: `mqtt { listen: "127.0.0.1:-1" }\n${jetStream}`,
    otherConfig: jetStream,
    open: (server) => {
      const port = Number(/MQTT clients on \S+:(\d+)/.exec(server.log())?.[1]);
      return exchange(dial(port), Buffer.from(connectPacket("device"), "latin1"));
    },
    publish: (subject) => Buffer.from(publishPacket(subject, ""), "latin1"),
  },
};

test.each(Object.entries(transports))(
  "a message that a %s client sends after the server's FIN is delivered",
  async (_name, transport) => {
    await using mesh = await ServerMesh.start([
      { config: transport.config, files: certificateFiles },
      { config: transport.otherConfig ?? "" },
    ]);
    await using subscriber = await connect({ port: mesh.at(1).port });
    const subjects: string[] = [];
    subscriber.subscribe("*", { callback: (_error, { subject }) => void subjects.push(subject) });
    await mesh.hear(1, "*");
    const socket = await transport.open(mesh.at(0));
    socket.resume().write(transport.publish("before"));
    await waitUntil("the first message", () => subjects.length === 1);
    mesh.at(0).signal("SIGTERM");
    await once(socket, "end");
    socket.end(transport.publish("after"));
    expect(await mesh.at(0).exited()).toBe(0);
    await subscriber.flush();
    expect(subjects).toEqual(["before", "after"]);
  },
);

test("an official client's requests all succeed while its server stops", async () => {
  await using mesh = await ServerMesh.start([{}, {}, {}]);
  await using client = await connect({ port: mesh.at(0).port });
  await using service = await connect({ port: mesh.at(2).port });
  service.subscribe("echo", { callback: (_error, request) => void request.respond(request.data) });
  await mesh.hear(2, "echo");
  for (let number = 0; mesh.at(0).isRunning; number++) {
    if (number === 10) {
      mesh.at(0).signal("SIGTERM");
    }
    expect((await client.request("echo", `${number}`, { timeout: 5000 })).string()).toBe(
      `${number}`,
    );
  }
  expect(client.info?.server_name).not.toBe("s0");
});
