// Defines how system requests obtain the same data as the HTTP monitoring endpoints. It is
// implemented in src/monitor.

import type { OptionReader } from "./option-reader.ts";

/** The endpoints that describe a server. Each name is the last token of a request's subject. */
export const serverPages = [
  "VARZ",
  "SUBSZ",
  "CONNZ",
  "ROUTEZ",
  "GATEWAYZ",
  "LEAFZ",
  "ACCOUNTZ",
  "JSZ",
  "HEALTHZ",
  "PROFILEZ",
  "EXPVARZ",
  "IPQUEUESZ",
  "RAFTZ",
  "LOADZ",
] as const;

/** INFO and STATZ are specific to accounts. */
export type PageName = (typeof serverPages)[number] | "INFO" | "STATZ";

export type PageReply =
  | { readonly kind: "data"; readonly data: unknown }
  | { readonly kind: "refused"; readonly description: string }
  /** The promise never rejects. */
  | { readonly kind: "later"; readonly data: Promise<unknown> }
  /** This server sends no reply. */
  | { readonly kind: "silent" };

export interface PageSource {
  /**
   * `account` is null for a request about the whole server. Invalid options are reported in
   * `options.error`.
   */
  render(page: PageName, options: OptionReader, account: string | null): PageReply;
}
