// Keeps the subjects, queue names and other fields that the server composes from changing the
// structure of a protocol line. Accounts share routes and gateways, so a separator in one field
// could otherwise forge an operation of another account.

const separator = /[ \t\r\n]/;
const separators = /[ \t\r\n]/g;

/** The module returns this instead of a count if a field contains a separator. */
export const refusedField = -1;

export class FieldGuard {
  /** Receives each rejected field. The fabric has no log of its own. */
  onRejected: (field: string) => void = () => undefined;

  /** Whether the text may be one field of a line. If not, the caller must skip its operation. */
  admits(field: string): boolean {
    if (field === "" || !separator.test(field)) {
      return true;
    }
    this.onRejected(field);
    return false;
  }
}

/** Makes one field of a peer's name that only serves as a label, by replacing its separators. */
export function labelField(name: string): string {
  return name.replace(separators, "_");
}
