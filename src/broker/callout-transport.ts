// Sends auth callout requests to the callout service, as NATS requests in the account where it subscribes.

import type { AccountRegistry } from "../accounts/account-registry.ts";
import type { CalloutTransport } from "../auth/callout/callout-service.ts";
import { authTimeoutMillis } from "../config/options/auth-timeout.ts";
import type { Options } from "../config/options/options.ts";
import { serverVersion } from "../protocol/version.ts";
import { calloutReplyPrefix, calloutSubject } from "../subjects/reserved.ts";
import type { Broker } from "./broker.ts";

export interface CalloutTransportDeps {
  readonly name: string;
  readonly options: Options;
  readonly accounts: AccountRegistry;
  readonly broker: Broker;
  readonly clusterName: { readonly text: string };
}

export function calloutTransport({
  options,
  name,
  accounts,
  broker,
  clusterName,
}: CalloutTransportDeps): CalloutTransport {
  const timeoutMillis = authTimeoutMillis(options);
  return {
    timeoutMillis,
    server: {
      name,
      host: options.client.host,
      version: serverVersion,
      cluster: clusterName.text,
      tags: options.serverTags,
    },
    request: (where, body, headers) => {
      const account = accounts.find(where);
      if (account === null || !account.isOpen) {
        return Promise.resolve(null);
      }
      const client = broker.internalClient(account);
      return new Promise((resolve) => {
        const onReply = (reply: { readonly body: Uint8Array } | null): void =>
          resolve(reply?.body.slice() ?? null);
        client.request(calloutSubject, body, timeoutMillis, onReply, headers, calloutReplyPrefix);
      });
    },
  };
}
