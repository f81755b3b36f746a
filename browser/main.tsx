// Starts the dashboard. It renders the header and navigation, and selects the page to show.

import { type JSX, render } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { Accounts } from "./pages/accounts.tsx";
import { Connections } from "./pages/connections.tsx";
import { Overview } from "./pages/overview.tsx";
import { Stream } from "./pages/stream.tsx";
import { Streams } from "./pages/streams.tsx";
import type { Varz } from "./parts/pages.ts";
import { usePolled } from "./parts/polled.ts";
import { linkTo, type Place, usePlace } from "./parts/route.ts";
import { Name, Problem, serverName } from "./parts/shown.tsx";
import { Login } from "./session/login.tsx";
import { logOut, useSession } from "./session/session.ts";

const pages: readonly (readonly [string, string])[] = [
  ["", "Overview"],
  ["connections", "Connections"],
  ["accounts", "Accounts"],
  ["streams", "Streams"],
];

function Content({ place, varz }: { readonly place: Place; readonly varz: Varz }): JSX.Element {
  switch (place.page) {
    case "connections":
      return <Connections place={place} clients={varz.connections} />;
    case "accounts":
      return <Accounts place={place} />;
    case "streams":
      return <Streams place={place} />;
    case "stream":
      return <Stream key={place.names.join("/")} place={place} />;
    case "login":
      return <Login isOpen={varz.auth_required !== true} />;
    default:
      return <Overview varz={varz} />;
  }
}

function Who(): JSX.Element {
  const session = useSession();
  return session === null ? (
    <a class="who" href="#/login">
      Log in
    </a>
  ) : (
    <span class="who">
      <Name
        text={session.user === "" ? session.account : `${session.user} in ${session.account}`}
      />
      <button type="button" onClick={() => void logOut()}>
        Log out
      </button>
    </span>
  );
}

function App(): JSX.Element {
  const place = usePlace();
  const { value: varz, error } = usePolled<Varz>("varz", 2000);
  const main = useRef<HTMLElement>(null);
  const shown = [place.page, ...place.names].join("/");
  const name = serverName(varz?.server_name ?? "");
  useEffect(() => {
    document.title = name === "" ? "Midge" : `${name} – Midge`;
  }, [name]);
  useEffect(() => window.scrollTo(0, 0), [shown]);
  const current = place.page === "stream" ? "streams" : place.page;
  return (
    <>
      <button type="button" class="skip" onClick={() => main.current?.focus()}>
        Skip to content
      </button>
      <header>
        <h1>
          <a href="#/">
            <Name text={name || "Midge"} />
          </a>
          <small>{varz === null ? "" : `${varz.version}, up ${varz.uptime}`}</small>
        </h1>
        <nav aria-label="Pages">
          {pages.map(([page, title]) => (
            <a
              key={page}
              href={page === "" ? "#/" : linkTo(page)}
              {...(page === current ? { "aria-current": "page" as const } : {})}
            >
              {title}
            </a>
          ))}
        </nav>
        <Who />
      </header>
      <main ref={main} tabIndex={-1}>
        <Problem text={error === "" ? "" : `The server is not responding: ${error}`} />
        {varz === null ? (
          <p class="quiet">Connecting to the server…</p>
        ) : (
          <Content place={place} varz={varz} />
        )}
      </main>
    </>
  );
}

const app = document.getElementById("app");
if (app !== null) {
  render(<App />, app);
}
