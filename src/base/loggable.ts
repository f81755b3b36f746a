// Makes text that a peer chose safe to put in a log line.

const maxLength = 1024;

/**
 * Escapes control characters, so that the text cannot forge a separate log line, and truncates long
 * text.
 */
export function loggable(text: string): string {
  const escaped = text
    .slice(0, maxLength)
    .replace(/\p{Cc}/gu, (sign) => `\\x${sign.charCodeAt(0).toString(16).padStart(2, "0")}`);
  return text.length > maxLength ? `${escaped}...` : escaped;
}
