// Implements a map that needs little memory while it has one entry, as the subscriptions of most devices have. A Map with one
// entry takes about 400 bytes.

export class SmallMap<Key, Value extends object> {
  #key: Key | null = null;
  #value: Value | undefined = undefined;
  /** Holds all entries once there has been a second one. */
  #map: Map<Key, Value> | null = null;

  get size(): number {
    return this.#map?.size ?? (this.#value === undefined ? 0 : 1);
  }

  get(key: Key): Value | undefined {
    return this.#key === key ? this.#value : this.#map?.get(key);
  }

  set(key: Key, value: Value): void {
    if (this.#key !== null && this.#value !== undefined) {
      this.#map = new Map([[this.#key, this.#value]]);
      this.#setOnly(null, undefined);
    }
    this.#map === null ? this.#setOnly(key, value) : this.#map.set(key, value);
  }

  delete(key: Key): void {
    this.#key === key ? this.#setOnly(null, undefined) : this.#map?.delete(key);
  }

  /** In the order of insertion. */
  values(): Iterable<Value> {
    return this.#map?.values() ?? (this.#value === undefined ? [] : [this.#value]);
  }

  #setOnly(key: Key | null, value: Value | undefined): void {
    this.#key = key;
    this.#value = value;
  }
}
