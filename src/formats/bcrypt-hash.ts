// Recognizes a configured password or token that is a bcrypt hash.

export function isBcryptHash(secret: string): boolean {
  return /^\$2[abxy]\$\d{2}\$/.test(secret);
}
