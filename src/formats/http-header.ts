// Classifies the names of HTTP headers.

/** Whether the name is a token of RFC 9110. */
export function isHeaderName(name: string): boolean {
  return /^[\w!#$%&'*+.^`|~-]+$/.test(name);
}

/** Whether the header has credentials, or would control the server as a message header. */
export function isPrivateHeader(name: string): boolean {
  return /^(?:natsh?|midge|nmqtt|kv)-|authorization$|cookie2?$/i.test(name);
}
