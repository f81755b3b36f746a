// Renders a button for an action that changes something. It opens a dialog that keeps the action as
// it was at that moment, so the action applies to what the user saw, whatever the page shows later.

import { type Context, createContext, type JSX } from "preact";
import { useContext } from "preact/hooks";
import type { Action, ReadShown } from "./action.ts";
import { openDialog } from "./action-dialog.tsx";

/** Every action inside the provider calls it first. */
export const ShownReader: Context<ReadShown> = createContext<ReadShown>(async () => null);

export function ActionButton(action: Action): JSX.Element {
  const readShown = useContext(ShownReader);
  return (
    <button
      type="button"
      class={action.isDestructive ? "destructive" : ""}
      onClick={() => openDialog(action, readShown)}
    >
      {action.title}…
    </button>
  );
}
