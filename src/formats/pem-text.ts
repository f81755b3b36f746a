// Repairs the text of PEM files that were joined with `cat`.

/**
 * TLS libraries silently skip an entry whose BEGIN marker is not at the start of a line. That
 * happens after a byte order mark, and after a file that lacks its final line break.
 */
export function normalizedPem(text: string): string {
  return text.replaceAll("\uFEFF", "").replaceAll("----------BEGIN ", "-----\n-----BEGIN ");
}
