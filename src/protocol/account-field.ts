// Converts between an account's name and its form in system subjects and on routes and gateways.
// A configured name may contain separators, which are sent as their Unicode control pictures.

const firstPicture = 0x2400;

export function accountField(name: string): string {
  return name.replace(/[ \t\r\n]/g, (one) => String.fromCharCode(one.charCodeAt(0) + firstPicture));
}

export function accountOfField(field: string): string {
  return field.replace(/[␠␉␍␊]/g, (one) => String.fromCharCode(one.charCodeAt(0) - firstPicture));
}
