// Finds another running server with this server's peer ID through its subscription in the system
// account, and decides which of the two stops. Routes and gateways refuse such a copy before it
// joins (links/peer-identities.ts), but leaf nodes need not share any link.

import type { PassingMessage } from "../../broker/message.ts";
import { type JsonObject, parseJsonObject } from "../../formats/json-fields.ts";
import type { AccountClient } from "../client/account-client.ts";

/** Followed by the peer ID and the server ID. */
const identityPrefix = "$MIDGE.IDENTITY.";
const maxRivals = 64;

interface Claim {
  readonly name: string;
  readonly isJoined: boolean;
  readonly isRenamed: boolean;
  readonly startMillis: number;
}

export interface IdentityClaimsDeps {
  readonly systemClient: AccountClient;
  readonly peer: string;
  readonly claim: () => Claim;
  /** Called with the name of the server that keeps the ID. */
  readonly onDuplicate: (owner: string) => void;
}

export class IdentityClaims implements Disposable {
  readonly #deps: IdentityClaimsDeps;
  readonly #subject: string;
  readonly #resources: DisposableStack = new DisposableStack();
  /**
   * The claim made to each rival, by its subject. It never changes, so that both servers compare
   * the same two claims.
   */
  readonly #made: Map<string, Claim> = new Map();

  constructor(deps: IdentityClaimsDeps) {
    const { systemClient, peer } = deps;
    const prefix = `${identityPrefix}${peer}.`;
    this.#deps = deps;
    this.#subject = prefix + systemClient.serverId;
    const deliver = (message: PassingMessage): void => this.#onClaim(message.bodyText(), prefix);
    this.#resources.use(systemClient.subscribe(this.#subject, { deliver }));
    this.#resources.use(
      systemClient.watchInterest(({ subject }) => {
        if (subject.startsWith(prefix) && subject !== this.#subject) {
          if (systemClient.hasListener(subject)) {
            this.#send(subject, false);
          } else {
            this.#made.delete(subject);
          }
        }
      }),
    );
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }

  #claimTo(rival: string): Claim {
    const claim = this.#made.get(rival) ?? this.#deps.claim();
    if (this.#made.size < maxRivals) {
      this.#made.set(rival, claim);
    }
    return claim;
  }

  #send(rival: string, isReply: boolean): void {
    const body = JSON.stringify({ ...this.#claimTo(rival), from: this.#subject, isReply });
    this.#deps.systemClient.publish(rival, body);
  }

  #onClaim(text: string, prefix: string): void {
    const parsed = parseJsonObject(text);
    const fields: JsonObject = parsed.ok ? parsed.value : {};
    const { from, isReply, name, isJoined, isRenamed, startMillis } = fields;
    const isRival = typeof from === "string" && from.startsWith(prefix) && from !== this.#subject;
    if (!isRival || typeof name !== "string" || typeof startMillis !== "number") {
      return;
    }
    if (isReply !== true && this.#deps.systemClient.hasListener(from)) {
      this.#send(from, true);
    }
    const own = this.#claimTo(from);
    const advantage =
      Number(isJoined === true) ||
      Number(own.isRenamed) - Number(isRenamed === true) ||
      own.startMillis - startMillis ||
      Number(from < this.#subject);
    // A working member of a meta group never stops, because its whole cluster may have been copied.
    if (!own.isJoined && advantage > 0) {
      this.#deps.onDuplicate(name);
    }
  }
}
