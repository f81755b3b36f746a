import { expect, test } from "bun:test";
import { defaultLeafnodeRemote } from "../../../src/config/options/leafnode-options.ts";
import type { Network, Socket } from "../../../src/ports/network.ts";
import type { Websockets } from "../../../src/ports/websocket.ts";
import { websocketDialling } from "../../../src/websocket/websocket-dialling.ts";

test.each([
  [0, 1000],
  [8000, 8000],
])(
  "with a first_info_timeout of %i ms, the upgrade may take %i ms",
  (firstInfoTimeoutMillis, expected) => {
    const timeouts: number[] = [];
    const network = { dial: (_: unknown, open: (socket: Socket) => unknown) => open({} as Socket) };
    const websockets = {
      ask: (_: Socket, request: { timeoutMillis: number }) => timeouts.push(request.timeoutMillis),
    };
    const unused = (): never => expect.unreachable();
    websocketDialling(
      network as unknown as Network,
      websockets as unknown as Websockets,
      { ...defaultLeafnodeRemote, firstInfoTimeoutMillis },
      unused,
    ).dial({ host: "hub", port: 80, timeoutMillis: 1000 }, unused, unused);
    expect(timeouts).toEqual([expected]);
  },
);
