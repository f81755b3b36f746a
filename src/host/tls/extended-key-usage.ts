// Decides whether a certificate's extended key usage allows one side of a TLS handshake.

export type Usage = "serverAuth" | "clientAuth";

export const usageId = {
  any: "2.5.29.37.0",
  serverAuth: "1.3.6.1.5.5.7.3.1",
  clientAuth: "1.3.6.1.5.5.7.3.2",
} as const;

/** A certificate without the extension allows every usage. */
export function allowsUsage(ids: readonly string[] | null | undefined, usage: Usage): boolean {
  return ids?.some((id) => id === usageId.any || id === usageId[usage]) ?? true;
}
