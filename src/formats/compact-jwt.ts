// Recognizes the compact form of a JSON Web Token, so that one is not mistaken for a user name and
// logged.

/**
 * The header is a JSON object, whose opening brace encodes to "e" followed by one of two
 * characters.
 */
const compactJwt = /^e[wy][\w-]{14,}\.[\w-]+\.[\w-]*$/;
/** Shorter texts, such as host names, are not tokens. */
const minJwtLength = 64;

export function looksLikeJwt(text: string): boolean {
  return text.length >= minJwtLength && compactJwt.test(text.trim());
}
