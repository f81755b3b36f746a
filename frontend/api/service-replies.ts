// Merges the replies to $SRV.PING, $SRV.INFO and $SRV.STATS into one description of each service.
// Any client can send such a reply, so a field of the wrong type is treated as missing.

/** Longer names and metadata are truncated. */
const maxTextLength = 500;
const maxMetadataEntries = 20;
const maxEndpointsPerReply = 1000;
/** Services count in 64-bit integers. */
const maxAmount: number = 2 ** 63;

export interface Totals {
  requests: number;
  errors: number;
  /** The total processing time. */
  nanos: number;
}

export interface Endpoint extends Totals {
  readonly name: string;
  readonly subject: string;
  queueGroup: string;
  metadata: string;
  lastError: string;
}

export interface Instance extends Totals {
  readonly id: string;
  version: string;
  started: string;
  metadata: string;
}

export interface Service {
  readonly name: string;
  description: string;
  /** Whether any instance has reported statistics. */
  hasStats: boolean;
  readonly instances: Map<string, Instance>;
  /** By name and subject. The statistics are the sums of all instances. */
  readonly endpoints: Map<string, Endpoint>;
}

export interface Services {
  /** Sorted by name. */
  readonly services: readonly Service[];
  /** The number of replies that did not identify a service instance. */
  readonly malformed: number;
}

type Fields = Readonly<Record<string, unknown>>;

const noTotals: Totals = { requests: 0, errors: 0, nanos: 0 };

function fieldsOf(value: unknown): Fields {
  return typeof value === "object" && value !== null && !Array.isArray(value)
    ? (value as Fields)
    : {};
}

function parsed(json: string): Fields {
  try {
    return fieldsOf(JSON.parse(json));
  } catch {
    return {};
  }
}

function textOf(value: unknown): string {
  return typeof value === "string" ? value.slice(0, maxTextLength) : "";
}

function amountOf(value: unknown): number {
  return typeof value === "number" && value >= 1 && value <= maxAmount ? value : 0;
}

function metadataOf({ metadata }: Fields): string {
  return Object.entries(fieldsOf(metadata))
    .slice(0, maxMetadataEntries)
    .map(([name, value]) => `${textOf(name)}: ${textOf(value)}`)
    .join(", ");
}

function entryOf<T>(map: Map<string, T>, key: string, initial: T): T {
  const entry = map.get(key) ?? initial;
  map.set(key, entry);
  return entry;
}

function addEndpoint(service: Service, instance: Instance, fields: Fields): void {
  const [name, subject] = [textOf(fields["name"]), textOf(fields["subject"])];
  if (name === "" && subject === "") {
    return;
  }
  const initial = { ...noTotals, name, subject, queueGroup: "", metadata: "", lastError: "" };
  const endpoint = entryOf(service.endpoints, JSON.stringify([name, subject]), initial);
  endpoint.queueGroup ||= textOf(fields["queue_group"]);
  endpoint.metadata ||= metadataOf(fields);
  endpoint.lastError ||= textOf(fields["last_error"]);
  service.hasStats ||= typeof fields["num_requests"] === "number";
  for (const totals of [endpoint, instance]) {
    totals.requests += amountOf(fields["num_requests"]);
    totals.errors += amountOf(fields["num_errors"]);
    totals.nanos += amountOf(fields["processing_time"]);
  }
}

/** `replies` are the payloads of the replies to all three requests, in any order. */
export function servicesIn(replies: readonly string[]): Services {
  const services = new Map<string, Service>();
  let malformed = 0;
  for (const reply of replies.map(parsed)) {
    const [name, id] = [textOf(reply["name"]), textOf(reply["id"])];
    if (name === "" || id === "") {
      malformed += 1;
      continue;
    }
    const service = entryOf(services, name, {
      name,
      description: "",
      hasStats: false,
      instances: new Map(),
      endpoints: new Map(),
    });
    const initial = { ...noTotals, id, version: "", started: "", metadata: "" };
    const instance = entryOf(service.instances, id, initial);
    service.description ||= textOf(reply["description"]);
    instance.version ||= textOf(reply["version"]);
    instance.started ||= textOf(reply["started"]);
    instance.metadata ||= metadataOf(reply);
    const { endpoints } = reply;
    for (const one of Array.isArray(endpoints) ? endpoints.slice(0, maxEndpointsPerReply) : []) {
      addEndpoint(service, instance, fieldsOf(one));
    }
  }
  return { services: sortedValues(services), malformed };
}

/** Sorts by key, because replies arrive in a different order each time. */
export function sortedValues<T>(map: ReadonlyMap<string, T>): readonly T[] {
  return [...map].sort(([one], [other]) => (one < other ? -1 : 1)).map(([, value]) => value);
}
