// Remembers the order in which the connections of one device have sent CONNECT. An auth callout can
// admit them in another order, and the device's newer messages must not overtake its earlier ones.

export interface PendingLogin {
  /** Whether no earlier connection of the device is still logging in. */
  isFirst(): boolean;
  /** May be called more than once. */
  end(): void;
}

/** A connection that waits for its turn to have its client id. */
export interface OrderedLogin {
  /** An earlier connection of the same device has not had its turn yet. */
  readonly hasEarlierLogin: boolean;
  /** Lets the device's next connection have its turn. */
  endLogin(): void;
}

export class LoginOrder {
  /** By device, oldest first. Each entry belongs to an open connection. */
  readonly #lines: Map<string, Set<PendingLogin>> = new Map();

  /** The account is not known yet, so the user name separates devices with the same client id. */
  begin(clientId: string, userName: string): PendingLogin {
    const device = `${userName.length} ${userName}${clientId}`;
    const line = this.#lines.get(device) ?? new Set();
    const login: PendingLogin = {
      isFirst: () => line.values().next().value === login,
      end: () => {
        if (line.delete(login) && line.size === 0) {
          this.#lines.delete(device);
        }
      },
    };
    this.#lines.set(device, line.add(login));
    return login;
  }
}
