// Renders a button for an action that changes something. It opens a dialog that keeps the action as
// it was at that moment, so the action applies to what the user saw, whatever the page shows later.

import { type Context, createContext, type JSX } from "preact";
import { useContext } from "preact/hooks";
import { type Action, openDialog } from "./action-dialog.tsx";

/**
 * Rejects if the stream or consumer that the page shows has been deleted or created again. Every
 * action inside the provider runs it first.
 */
export const Precondition: Context<() => Promise<void>> = createContext(() => Promise.resolve());

export function ActionButton(action: Action): JSX.Element {
  const precondition = useContext(Precondition);
  return (
    <button
      type="button"
      class={action.isDestructive ? "destructive" : ""}
      onClick={() => openDialog(action, precondition)}
    >
      {action.title}…
    </button>
  );
}
