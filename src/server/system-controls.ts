// Implements the actions available through the system account: reload, kick a client, and send a client a lame duck notice.

import { ServerError } from "../base/server-error.ts";
import type { SystemControls } from "../system/system-view.ts";
import type { Server } from "./server.ts";

export function systemControls(server: Server): SystemControls {
  return {
    reload: async (respond) => {
      try {
        await server.reloads.add();
      } catch (failure) {
        if (!(failure instanceof ServerError)) {
          throw failure;
        }
        respond(failure.message);
        return;
      }
      respond(null);
    },
    kick: (cid) => (server.broker.kick(cid) ? null : "no such client id"),
    sendLameDuck: (cid) => server.broker.sendLameDuck(cid),
  };
}
