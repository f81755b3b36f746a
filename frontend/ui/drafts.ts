// Keeps what the user has typed outside a dialog, so that it outlasts a collapsed row, another tab
// and a new login. A logout discards it.

import { type Context, createContext } from "preact";
import { useContext, useState } from "preact/hooks";
import { onLogout, useSession } from "../session/session.ts";

const drafts: Map<string, unknown> = new Map();
onLogout(() => drafts.clear());

/** Tells the page's stream or consumer from an earlier one of the same name. */
export const Incarnation: Context<string> = createContext("");

/**
 * Like `useState`. Each account and each incarnation has its own drafts. Null stands for no draft.
 */
export function useDraft<T>(name: string): readonly [T | null, (draft: T | null) => void] {
  const key = `${useSession()?.account} ${useContext(Incarnation)} ${name}`;
  const [, setRound] = useState(0);
  const store = (draft: T | null): void => {
    drafts.set(key, draft);
    setRound((round) => round + 1);
  };
  return [(drafts.get(key) ?? null) as T | null, store];
}
