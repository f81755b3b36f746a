// Keeps two migrate commands from working on one account, as its origin or its target. A claim is a
// subscription, so it ends with the command's connection.

import { equalBytes } from "../base/bytes.ts";
import { migrationError, type Side } from "./side.ts";
import { subjectPrefix } from "./stream-configs.ts";

const subject = `${subjectPrefix}.running`;
const timeoutMillis = 2000;

/**
 * Rejects if another command responds. A command that is stalled or starts at the same moment does
 * not, so each command also announces its claim, and stops when it receives the announcement of
 * another.
 */
export async function claimAccounts(sides: readonly [Side, ...Side[]]): Promise<void> {
  const empty = new Uint8Array(0);
  const id = sides[0].deps.random.bytes(8);
  const claimed: Side[] = [];
  for (const side of sides) {
    if (await isCaptured(side)) {
      continue;
    }
    if (await isClaimed(side)) {
      throw migrationError(`another migrate command is working on the ${side.role}'s account`);
    }
    claimed.push(side);
  }
  for (const { client, role } of claimed) {
    client.subscribe(subject, {
      onError: () => undefined,
      onMessage: ({ reply, payload }) => {
        if (reply !== "") {
          client.post({ subject: reply, payload: empty });
        } else if (!equalBytes(payload, id)) {
          for (const side of sides) {
            side.stop(`another migrate command has started on the ${role}'s account`);
          }
        }
      },
    });
    await client.publish({ subject, payload: id });
  }
}

/** Whether a command is working on the account. The caller must have no claim of its own. */
export async function isClaimed(side: Side): Promise<boolean> {
  const request = { subject, payload: new Uint8Array(0), timeoutMillis };
  return !(await isCaptured(side)) && (await side.send(request)).ok;
}

/** A stream that captures the subject would store the claims. The plan refuses such an account. */
async function isCaptured(side: Side): Promise<boolean> {
  return (await side.streamNames(subject)).length > 0;
}
