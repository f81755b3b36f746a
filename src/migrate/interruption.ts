// Decides what a signal does to a running migration. It ends the work only while that leaves one
// side open.

export class Interruption {
  isRequested = false;
  #mode: "allowed" | "deferred" = "deferred";

  /** Whether further requests must fail. */
  get isStopping(): boolean {
    return this.isRequested && this.#mode === "allowed";
  }

  /** The origin is open, or the caller reopens it after a failure. */
  allow(): void {
    this.#mode = "allowed";
  }

  /** The following steps open one side, and must run to their end. */
  defer(): void {
    this.#mode = "deferred";
  }
}
