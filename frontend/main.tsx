// Starts the dashboard. It renders the header and navigation, and selects the page to show.

import { type JSX, render } from "preact";
import { useEffect, useRef } from "preact/hooks";
import type { ClusterStatus, Varz } from "./api/responses.ts";
import { type Polled, usePolled } from "./api/use-polled.ts";
import { kindOf, plainStream } from "./jetstream/stream-forms.tsx";
import { HealthBadge } from "./overview/health.tsx";
import { Accounts } from "./pages/accounts.tsx";
import { Buckets } from "./pages/buckets.tsx";
import { Connections } from "./pages/connections.tsx";
import { Consumer } from "./pages/consumer.tsx";
import { Live } from "./pages/live.tsx";
import { Load } from "./pages/load.tsx";
import { Mqtt } from "./pages/mqtt.tsx";
import { Overview } from "./pages/overview.tsx";
import { Services } from "./pages/services.tsx";
import { Stream } from "./pages/stream.tsx";
import { Streams } from "./pages/streams.tsx";
import { Login } from "./session/login.tsx";
import { logOut, useSession } from "./session/session.ts";
import { ErrorText, Name, serverName } from "./ui/format.tsx";
import { linkTo, type Route, useRoute } from "./ui/route.ts";

const pages: readonly (readonly [string, string])[] = [
  ["", "Overview"],
  ["load", "Load"],
  ["connections", "Connections"],
  ["accounts", "Accounts"],
  ["streams", "Streams"],
  ["buckets", "Buckets"],
  ["services", "Services"],
  ["live", "Live"],
  ["mqtt", "MQTT"],
];
const statusMillis = 1000;

function Content({
  route,
  varz,
  status,
}: {
  readonly route: Route;
  /**
   * Null until the first response. Most pages do not need it, and send their own requests
   * meanwhile.
   */
  readonly varz: Varz | null;
  readonly status: Polled<ClusterStatus>;
}): JSX.Element {
  switch (route.page) {
    case "connections":
      return <Connections route={route} servers={status.value?.servers ?? []} />;
    case "load":
      return <Load route={route} />;
    case "accounts":
      return <Accounts route={route} />;
    case "streams":
      return <Streams route={route} />;
    case "stream":
      return route.names.length > 2 ? <Consumer route={route} /> : <Stream route={route} />;
    case "buckets":
      return <Buckets route={route} />;
    case "services":
      return <Services />;
    case "live":
      return <Live />;
    case "mqtt":
      return <Mqtt />;
    default:
      if (varz === null) {
        return <p class="quiet">Connecting to the server…</p>;
      }
      return route.page === "login" ? (
        <Login isOpen={varz.auth_required !== true} />
      ) : (
        <Overview varz={varz} status={status} />
      );
  }
}

function CurrentUser(): JSX.Element {
  const session = useSession();
  return session === null ? (
    <a class="user" href="#/login">
      Log in
    </a>
  ) : (
    <span class="user">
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
  const route = useRoute();
  const { value: varz, error } = usePolled<Varz>("varz", 2000);
  const status = usePolled<ClusterStatus>("dashboard/cluster", statusMillis, statusMillis);
  const main = useRef<HTMLElement>(null);
  const path = [route.page, ...route.names].join("/");
  const name = serverName(varz?.server_name ?? "");
  useEffect(() => {
    document.title = name === "" ? "Midge" : `${name} – Midge`;
  }, [name]);
  useEffect(() => window.scrollTo(0, 0), [path]);
  const list = kindOf(route.names[1] ?? "") === plainStream ? "streams" : "buckets";
  const current = route.page === "stream" ? list : route.page;
  return (
    <>
      <button type="button" class="skip" onClick={() => main.current?.focus()}>
        Skip to content
      </button>
      <header>
        <h1>
          <a href="#/">Midge {status.value?.version}</a>
          {varz === null ? null : (
            <small>
              NATS protocol {varz.version}, server <Name text={name} />
            </small>
          )}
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
        <HealthBadge {...status} />
        <CurrentUser />
      </header>
      <main ref={main} tabIndex={-1}>
        <ErrorText text={error === "" ? "" : `The server is not responding: ${error}`} />
        <Content key={path} route={route} varz={varz} status={status} />
      </main>
    </>
  );
}

const app = document.getElementById("app");
if (app !== null) {
  render(<App />, app);
}
