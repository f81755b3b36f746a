// Identifies the client that rolls up all messages of a stream, and adds it to the log of removals.

import { plural } from "../../base/plural.ts";
import { readClientInfo, requestInfoHeader } from "../../broker/imports/request-info.ts";
import { headerValue } from "../../protocol/headers.ts";
import type { StreamEvents } from "../stream/stream-deps.ts";
import type { AccountDeps } from "./account-deps.ts";

export function rollupEvents(
  { requester, removals, clock }: Pick<AccountDeps, "requester" | "removals" | "clock">,
  location: { readonly account: string; readonly stream: string },
): Required<Pick<StreamEvents, "senderOf" | "onRolledUp">> {
  const { account } = location;
  return {
    senderOf: (message) => {
      const own = requester(message, account);
      if (own !== null && own.kind !== "JetStream") {
        return own;
      }
      // The message has crossed a route or gateway, and its entry server has logged the user.
      const relayed = readClientInfo(headerValue(message.headers, requestInfoHeader) ?? "");
      return relayed && { ...relayed, acc: account, kind: undefined };
    },
    onRolledUp: (sender, messages) => {
      const stream = `${account} > ${location.stream}`;
      const text = `stream '${stream}' was rolled up, which removed ${plural(messages, "message")},`;
      const isRoutine = messages === 0;
      removals.add(
        { kind: "rollup", stream, text, messages, isRoutine },
        sender,
        clock.wallMillis(),
      );
    },
  };
}
