// Exports the file stores and the memory stores, which the server opens for the engine.

export { storedNameOf } from "../assets/account-recovery.ts";
export type { NatsHashOf } from "../backup/message-block.ts";
export { openFileStores } from "../store/file/file-stores.ts";
export type { Pages } from "../store/memory/block-slabs.ts";
export { MemoryStores } from "../store/memory/memory-stores.ts";
export type { Stores } from "../store/stores.ts";
