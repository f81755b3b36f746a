// Renders the Services page: the services that reply to the logged-in user's discovery requests,
// with their instances, endpoints and statistics, and a form that sends requests to them.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { errorMessage } from "../api/http.ts";
import { hasNoResponders } from "../api/plain-errors.ts";
import {
  type Endpoint,
  type Services as Found,
  type Instance,
  type Service,
  servicesIn,
  sortedValues,
  type Totals,
} from "../api/service-replies.ts";
import { useFetched } from "../api/use-fetched.ts";
import { exchange, textOf, useSession } from "../session/session.ts";
import {
  ago,
  Count,
  count,
  ErrorText,
  LoginHint,
  latency,
  Name,
  Panel,
  plural,
} from "../ui/format.tsx";
import { Expandable } from "../ui/message-view.tsx";
import { SendForm } from "../ui/send-form.tsx";
import { type Column, Pager, Table } from "../ui/table.tsx";

const limit = 20;
const intervalMillis = 3000;
const nanosPerMilli = 1_000_000;
/** The server collects this many replies to one request. */
const maxReplies = 1000;

/** A user may have the permission for only some of the requests, so each can fail alone. */
async function discover(): Promise<Found & { readonly errors: readonly string[] }> {
  const errors = new Set<string>();
  const replies = ["PING", "INFO", "STATS"].map(async (verb) => {
    try {
      const { answers } = await exchange(`$SRV.${verb}`, "", { reply: true, all: true });
      if (answers.length >= maxReplies) {
        errors.add(`Only the first ${count(maxReplies)} instances that replied are included.`);
      }
      return answers.map(({ data }) => textOf(data));
    } catch (failure) {
      // A timeout means that the subject has subscribers, but that none of them is a service.
      if (!hasNoResponders(errorMessage(failure)) && !errorMessage(failure).endsWith("timed out")) {
        errors.add(errorMessage(failure));
      }
      return [];
    }
  });
  return { ...servicesIn((await Promise.all(replies)).flat()), errors: [...errors].sort() };
}

function totalColumns({ hasStats }: Service): readonly Column<Totals>[] {
  const columns: readonly Column<Totals>[] = [
    { title: "Requests", isNumber: true, render: ({ requests }) => <Count value={requests} /> },
    {
      title: "Errors",
      isNumber: true,
      render: ({ errors }) => (errors > 0 ? <em class="bad">{count(errors)}</em> : "0"),
    },
    {
      title: "Average",
      isNumber: true,
      render: ({ requests, nanos }) =>
        requests === 0 ? "–" : latency(nanos / requests / nanosPerMilli),
    },
  ];
  return hasStats ? columns : [];
}

/** Renders a table of rows that are all in memory, one page at a time. */
function PagedTable<Row>(props: Parameters<typeof Table<Row>>[0]): JSX.Element {
  const [offset, setOffset] = useState(0);
  return (
    <>
      <Table {...props} rows={props.rows.slice(offset, offset + limit)} />
      <Pager offset={offset} limit={limit} total={props.rows.length} onMove={setOffset} />
    </>
  );
}

function Note({
  text,
  isBad = false,
}: {
  readonly text: string;
  readonly isBad?: boolean;
}): JSX.Element | null {
  return text === "" ? null : (
    <div>
      <em class={isBad ? "bad" : ""}>
        <Name text={text} />
      </em>
    </div>
  );
}

const instanceColumns: readonly Column<Instance>[] = [
  {
    title: "Instance",
    render: ({ id, version, metadata }) => (
      <>
        <Name text={id} />
        <Note text={[version && `version ${version}`, metadata].filter(Boolean).join(", ")} />
      </>
    ),
  },
  {
    title: "Started",
    isNumber: true,
    isOptional: true,
    render: ({ started }) => (Date.parse(started) > 0 ? ago(started) : "–"),
  },
];

function endpointColumns(onChoose: (subject: string) => void): readonly Column<Endpoint>[] {
  return [
    {
      title: "Endpoint",
      render: ({ name, subject, metadata, lastError }) => (
        <>
          <Name text={name} />
          <div>
            <button
              type="button"
              class="link"
              title="Send a request"
              onClick={() => onChoose(subject)}
            >
              <Name text={subject} />
            </button>
          </div>
          <Note text={metadata} />
          <Note text={lastError && `Last error: ${lastError}`} isBad />
        </>
      ),
    },
    { title: "Queue group", isOptional: true, render: (one) => <Name text={one.queueGroup} /> },
  ];
}

function ServiceView(props: {
  readonly service: Service;
  onChoose(subject: string): void;
}): JSX.Element {
  const { service } = props;
  return (
    <article class="service">
      <h3>
        <Name text={service.name} />
      </h3>
      <Note text={service.description} />
      <PagedTable<Endpoint>
        label="Endpoints"
        rows={sortedValues(service.endpoints)}
        keyOf={({ name, subject }) => JSON.stringify([name, subject])}
        columns={[...endpointColumns(props.onChoose), ...totalColumns(service)]}
        empty="No endpoints were reported."
      />
      <Expandable summary={plural(service.instances.size, "instance")}>
        <PagedTable<Instance>
          label="Instances"
          rows={sortedValues(service.instances)}
          keyOf={({ id }) => id}
          columns={[...instanceColumns, ...totalColumns(service)]}
        />
      </Expandable>
    </article>
  );
}

function ServiceList({ onChoose }: { onChoose(subject: string): void }): JSX.Element {
  const { value, error } = useFetched("", discover, intervalMillis);
  const [offset, setOffset] = useState(0);
  const { services = [], errors = [], malformed = 0 } = value ?? {};
  return (
    <Panel title="Services" note={value === null ? "loading…" : count(services.length)}>
      <ErrorText text={[error, ...errors].join(" ").trim()} />
      {malformed === 0 ? null : (
        <p class="warning">Ignored {plural(malformed, "malformed reply", "malformed replies")}.</p>
      )}
      {value !== null && services.length + errors.length === 0 ? (
        <div class="guide">
          <h3>No services replied</h3>
          <p>
            Services appear here if they use the services API of a NATS client in this account. To
            try one with the <code>nats</code> CLI:
          </p>
          <pre>nats service serve demo</pre>
        </div>
      ) : null}
      {services.slice(offset, offset + limit).map((service) => (
        <ServiceView key={service.name} service={service} onChoose={onChoose} />
      ))}
      <Pager offset={offset} limit={limit} total={services.length} onMove={setOffset} />
    </Panel>
  );
}

export function Services(): JSX.Element {
  const [{ subject, round }, setChosen] = useState({ subject: "", round: 0 });
  return useSession() === null ? (
    <Panel title="Services">
      <LoginHint purpose="to see services and to send them requests" />
    </Panel>
  ) : (
    <div class="pair services">
      <ServiceList onChoose={(chosen) => setChosen({ subject: chosen, round: round + 1 })} />
      <SendForm key={round} subject={subject} />
    </div>
  );
}
