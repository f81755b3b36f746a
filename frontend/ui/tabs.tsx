// Renders the tabs of a page as links. The query parameter `tab` names the open one.

import type { JSX } from "preact";
import { linkWith, type Route } from "./route.ts";

export interface Tab {
  readonly name: string;
  readonly title: string;
  readonly note?: string;
  render(): JSX.Element;
}

interface TabsProps {
  readonly route: Route;
  readonly tabs: readonly Tab[];
  /** The first tab opens if no tab has this name. */
  readonly open: string;
}

export function Tabs({ route, tabs, open }: TabsProps): JSX.Element {
  const current = tabs.find(({ name }) => name === open) ?? tabs[0];
  return (
    <>
      <nav class="tabs" aria-label="Tabs">
        {tabs.map(({ name, title, note }) => (
          <a
            key={name}
            href={linkWith(route, { tab: name })}
            {...(name === current?.name ? { "aria-current": "page" as const } : {})}
          >
            {title}
            {note === undefined ? null : <small>{note}</small>}
          </a>
        ))}
      </nav>
      {current?.render()}
    </>
  );
}
