// Lists the services that the system account exports, and the implicit imports through which every
// other account can request information about itself.

import { accountField } from "../protocol/account-field.ts";

export interface SystemImport {
  /** The subject in the importing account. */
  readonly local: string;
  /** The subject in the system account. */
  readonly remote: string;
  /** Whether the request carries the requester's identity. */
  readonly sharesRequester: boolean;
}

export interface SystemExport {
  readonly subject: string;
  readonly responseType: "single" | "stream";
  /** Position of the subject token that must be the importing account's name; 0 for none. */
  readonly accountTokenPosition: number;
}

const userInfo = "$SYS.REQ.USER.INFO";

export const systemExports: readonly SystemExport[] = [
  { subject: "$SYS.REQ.ACCOUNT.*.CONNZ", responseType: "stream", accountTokenPosition: 4 },
  { subject: "$SYS.REQ.ACCOUNT.*.STATZ", responseType: "stream", accountTokenPosition: 4 },
  { subject: "$SYS.REQ.ACCOUNT.*.LOADZ", responseType: "stream", accountTokenPosition: 4 },
  { subject: "$SYS.DEBUG.SUBSCRIBERS", responseType: "single", accountTokenPosition: 0 },
  { subject: "$SYS.REQ.USER.*.INFO", responseType: "single", accountTokenPosition: 0 },
];

/**
 * The system account sends requests directly, and needs an import only for user info, to identify
 * the requester.
 */
export function systemImportsOf(account: string, isSystem: boolean): readonly SystemImport[] {
  const own = `$SYS.REQ.USER.${accountField(account)}.INFO`;
  const user = { local: userInfo, remote: own, sharesRequester: true };
  if (isSystem) {
    return [user];
  }
  const connections = `$SYS.REQ.ACCOUNT.${accountField(account)}.CONNZ`;
  const statistics = `$SYS.REQ.ACCOUNT.${accountField(account)}.STATZ`;
  const load = `$SYS.REQ.ACCOUNT.${accountField(account)}.LOADZ`;
  return [
    { local: "$SYS.REQ.ACCOUNT.PING.CONNZ", remote: connections, sharesRequester: false },
    { local: "$SYS.REQ.SERVER.PING.CONNZ", remote: connections, sharesRequester: false },
    { local: "$SYS.REQ.ACCOUNT.PING.STATZ", remote: statistics, sharesRequester: false },
    { local: "$SYS.REQ.SERVER.PING.LOADZ", remote: load, sharesRequester: false },
    user,
  ];
}

export interface SystemImportTarget {
  /**
   * Routes requests of `account` on `local` to `remote` in the system account, allowing multiple
   * replies. `sharesRequester` adds the requester's identity to the request.
   */
  addSystemImport(account: string, local: string, remote: string, sharesRequester: boolean): void;
}

/** Not for the system account itself, whose requests are served directly. */
export function addSystemImports(target: SystemImportTarget, account: string): void {
  for (const { local, remote, sharesRequester } of systemImportsOf(account, false)) {
    target.addSystemImport(account, local, remote, sharesRequester);
  }
}
