// Defines how system requests obtain the same data as the HTTP monitoring endpoints. It is implemented in src/monitor.

import type { OptionReader } from "./option-reader.ts";

export type PageName =
  | "VARZ"
  | "SUBSZ"
  | "CONNZ"
  | "ROUTEZ"
  | "GATEWAYZ"
  | "LEAFZ"
  | "ACCOUNTZ"
  | "JSZ"
  | "HEALTHZ"
  | "PROFILEZ"
  | "EXPVARZ"
  | "IPQUEUESZ"
  | "RAFTZ"
  /** The following are specific to accounts. */
  | "INFO"
  | "STATZ";

export type PageReply =
  | { readonly kind: "data"; readonly data: unknown }
  | { readonly kind: "refused"; readonly description: string }
  /** This server sends no reply. */
  | { readonly kind: "silent" };

export interface PageSource {
  /** `account` is null for a request about the whole server. Invalid options are reported in `options.error`. */
  render(page: PageName, options: OptionReader, account: string | null): PageReply;
}
