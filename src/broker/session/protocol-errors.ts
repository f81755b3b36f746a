// Closes a connection after a protocol error, with the appropriate log message and -ERR.

import { goQuoteBytes } from "../../formats/go-quote.ts";
import { closedReason } from "../../protocol/closed-reason.ts";
import { redactedInput } from "../../protocol/redaction.ts";
import { violation } from "../../protocol/violation.ts";
import { type PendingOp, parseError } from "../../wasm/fabric-ops.ts";
import type { Connection } from "../connection/connection.ts";
import type { SessionDeps } from "./session-deps.ts";

export function closeWithProtocolError(
  deps: SessionDeps,
  connection: Connection,
  op: PendingOp,
  maxPayload: number,
): void {
  const offence = redactedInput(op.bytes.subarray(op.bodyStart, op.bodyStart + op.bodyLength));
  const report = (text: string): void => deps.log.error(`${connection.label} - ${text}`);
  switch (op.error) {
    case parseError.unknownOperation:
      report(`Client parser ERROR, proto='${offence}...'`);
      connection.sendViolation(violation.unknownOperation);
      return;
    case parseError.controlLineTooLong:
      report(violation.maxControlLine.text);
      connection.sendViolation(violation.maxControlLine);
      return;
    case parseError.payloadTooLarge:
      report(`maximum payload exceeded: ${announcedSize(op)} vs ${maxPayload}`);
      connection.sendViolation(violation.maxPayload);
      return;
    case parseError.headersNotSupported:
      report(violation.headersNotSupported.text);
      connection.sendViolation(violation.headersNotSupported);
      return;
    case parseError.outOfMemory:
      report("out of memory for this connection");
      connection.closeFor(closedReason.protocolViolation);
      return;
    default:
      report(`Parse Error: ${offence}`);
      connection.sendViolation(violation.badArguments);
  }
}

/** Returns the payload size declared by an oversized publish. */
export function announcedSize(op: PendingOp): string {
  const offence = goQuoteBytes(op.bytes.subarray(op.bodyStart, op.bodyStart + op.bodyLength));
  return offence.match(/\d+/g)?.at(-1) ?? offence;
}
