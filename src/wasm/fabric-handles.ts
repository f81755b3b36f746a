// Defines the handles by which TypeScript refers to the records of the fabric (fabric.ts), and the
// description of a subscription.

import type { Brand } from "../base/brand.ts";

/** A connection inside the fabric. 0 is never allocated: it means "from inside the server". */
export type SlotIndex = Brand<number, "SlotIndex">;

/** An account inside the fabric, numbered from 1. */
export type AccountIndex = Brand<number, "AccountIndex">;

/** A subscription, valid until it is removed. 0 is none. */
export type SubscriptionRef = Brand<number, "SubscriptionRef">;

/** A set of permissions, shared by slots. 0 is none: everything is allowed. */
export type PermissionsRef = Brand<number, "PermissionsRef">;

export const noSlot: SlotIndex = 0 as SlotIndex;

export const noPermissions: PermissionsRef = 0 as PermissionsRef;

export interface SubscriptionDetail {
  readonly ref: SubscriptionRef;
  readonly slot: SlotIndex;
  readonly account: AccountIndex;
  readonly subject: string;
  readonly queue: string;
  readonly sid: string;
  readonly delivered: number;
  /** 0 is no limit. */
  readonly max: number;
  /** A stream import's shadow subscription in the exporting account; removed with its primary. */
  readonly isShadow: boolean;
}
