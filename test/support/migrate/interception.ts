// Lets a test act between the requests of a `migrate` command that runs in the test's process.

import { spyOn } from "bun:test";
import { ClientConnection, type Request } from "../../../src/client/client-connection.ts";
import { Side } from "../../../src/migrate/side.ts";

export type BeforeRequest = (request: Request, client: ClientConnection) => unknown;

/**
 * Calls `before` for each request. If it returns true, that request and all later ones fail, as if
 * the command were killed.
 */
export function intercept(before: BeforeRequest): Disposable {
  const { request } = ClientConnection.prototype;
  let isKilled = false;
  return spyOn(ClientConnection.prototype, "request").mockImplementation(async function (
    this: ClientConnection,
    wanted,
  ) {
    isKilled ||= (await before(wanted, this)) === true;
    return isKilled ? { ok: false, refusal: "killed" } : request.call(this, wanted);
  });
}

export function atChange(step: number): (request: Request) => boolean {
  let changes = 0;
  return ({ subject }) =>
    /\.(?:CREATE|UPDATE|DELETE|RESTORE|PURGE|PAUSE|RESET)\./.test(subject) && ++changes === step;
}

/** Makes the command treat the target like a server that cannot be given the origin's state. */
export function withOlderTarget(): Disposable {
  return spyOn(Side.prototype, "detectFeatures").mockResolvedValue();
}
