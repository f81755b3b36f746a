// Publishes to streams as fast as the server reads, without waiting for acknowledgements, and
// counts the replies.

import { once } from "node:events";
import { connect } from "node:net";

export interface FloodResult {
  sent: number;
  acknowledged: number;
  /** The number of errors with each description. */
  readonly errors: Map<string, number>;
}

const bodyBytes = 16 * 1024;
const burst = 8;

/**
 * Uses one connection for each subject. Each ends after its part of `maxBytes` or after `millis`,
 * once the server has read everything.
 */
export async function flood(
  port: number,
  subjects: readonly string[],
  maxBytes: number,
  millis: number,
): Promise<FloodResult> {
  const result: FloodResult = { sent: 0, acknowledged: 0, errors: new Map() };
  const endMillis = performance.now() + millis;
  const maxMessages = maxBytes / bodyBytes / subjects.length;
  const isOver = (sent: number): boolean => sent >= maxMessages || performance.now() > endMillis;
  await Promise.all(subjects.map((subject) => floodOne(port, subject, result, isOver)));
  return result;
}

async function floodOne(
  port: number,
  subject: string,
  result: FloodResult,
  isOver: (sent: number) => boolean,
): Promise<void> {
  const socket = connect(port, "127.0.0.1").setEncoding("latin1");
  const pong = Promise.withResolvers<void>();
  let rest = "";
  socket.on("error", pong.reject).on("data", (text: string) => {
    const lines = (rest + text).split("\r\n");
    rest = lines.pop() ?? "";
    for (const line of lines) {
      const error =
        /"description":"([^"]*)"/.exec(line)?.[1] ??
        (line.startsWith("NATS/1.0 503") ? "no responders" : undefined);
      if (error !== undefined) {
        result.errors.set(error, (result.errors.get(error) ?? 0) + 1);
      } else if (line.startsWith('{"stream"')) {
        result.acknowledged++;
      } else if (line === "PING") {
        socket.write("PONG\r\n");
      } else if (line === "PONG") {
        pong.resolve();
      }
    }
  });
  socket.write(
    `CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\nSUB replies.${subject} 1\r\n`,
  );
  const publish = `PUB ${subject} replies.${subject} ${bodyBytes}\r\n${"x".repeat(bodyBytes)}\r\n`;
  const publishes = Buffer.from(publish.repeat(burst));
  for (let sent = 0; !isOver(sent); sent += burst) {
    result.sent += burst;
    await (socket.write(publishes) ? Bun.sleep(0) : once(socket, "drain"));
  }
  socket.write("PING\r\n");
  await pong.promise;
  socket.destroy();
}
