// Lists the benchmarks that `bun run bench` can start.

export interface Benchmark {
  readonly name: string;
  /** A TypeScript program, or the directory of a Go program, relative to the repository's root. */
  readonly path: string;
  readonly usage: string;
  readonly summary: string;
}

export const benchmarks: readonly Benchmark[] = [
  {
    name: "core",
    path: "bench/workloads/core.ts",
    usage: "[OPTIONS] [--micro | --no-micro]",
    summary: "All microbenchmarks, then bursts of core NATS",
  },
  {
    name: "bursts",
    path: "bench/workloads/bursts.ts",
    usage: "[OPTIONS]",
    summary: "Core NATS, links and pipelined JetStream, with the C generator",
  },
  {
    name: "everyday",
    path: "bench/workloads/everyday.ts",
    usage: "[OPTIONS]",
    summary: "One operation or batch at a time, with p50 and p99; about 40 minutes",
  },
  {
    name: "idle",
    path: "bench/workloads/idle.ts",
    usage: "[OPTIONS]",
    summary: "Memory at rest, and CPU time of an idle and of a new cluster",
  },
  {
    name: "failover",
    path: "bench/workloads/failover.ts",
    usage: "[SERVER]",
    summary: "How long publishers wait during a failover",
  },
  {
    name: "device",
    path: "bench/workloads/device.ts",
    usage: "[OPTIONS]",
    summary: "Disk waits and bytes written on simulated volumes; needs root and libfuse3-dev",
  },
  {
    name: "release-costs",
    path: "bench/workloads/release-costs.ts",
    usage: "[FLAGS]",
    summary: "The costs benchmark, with its flags, against the previous release",
  },
  {
    name: "parse",
    path: "bench/micro/parse.ts",
    usage: "[--quick]",
    summary: "Microbenchmark: parsing a message",
  },
  {
    name: "match",
    path: "bench/micro/match.ts",
    usage: "[--quick]",
    summary: "Microbenchmark: matching a subject",
  },
  {
    name: "deliver",
    path: "bench/micro/deliver.ts",
    usage: "[--quick]",
    summary: "Microbenchmark: delivering a message",
  },
  {
    name: "links",
    path: "bench/micro/links.ts",
    usage: "[--quick]",
    summary: "Microbenchmark: sending and receiving on a link",
  },
  {
    name: "checksum",
    path: "bench/micro/checksum.ts",
    usage: "[--quick]",
    summary: "Microbenchmark: the record checksum",
  },
  {
    name: "http-gateway",
    path: "bench/features/http-gateway.ts",
    usage: "[rates] [readers] [object]",
    summary: "HTTP rates, and the memory of event streams and a 1 GB object",
  },
  {
    name: "key-order",
    path: "bench/features/key-order.ts",
    usage: "[OPTIONS]",
    summary: "Order per key, against an unordered consumer and against partitions",
  },
  {
    name: "linearizable-reads",
    path: "bench/features/linearizable-reads.ts",
    usage: "[OPTIONS]",
    summary: "Linearizable against ordinary gets",
  },
  {
    name: "mqtt",
    path: "bench/features/mqtt.ts",
    usage: "[OPTIONS]",
    summary: "MQTT beside Mosquitto: rates, idle devices and reconnects",
  },
  {
    name: "oidc-logins",
    path: "bench/features/oidc-logins.ts",
    usage: "[--logins N] [--rounds N]",
    summary: "How long another client waits during many OIDC logins",
  },
  {
    name: "rate-limits",
    path: "bench/features/rate-limits.ts",
    usage: "[--rates N,...] [--server PATH]",
    summary: "Accuracy of a rate limit, and another client's latency beside the flood",
  },
  {
    name: "scrub",
    path: "bench/features/scrub.ts",
    usage: "[--gigabytes N] [--seconds N] [--server PATH]",
    summary: "CPU cost of the scrubber on an idle store, and its effect on latency",
  },
  {
    name: "tiered-storage",
    path: "bench/features/tiered-storage.ts",
    usage: "[--small GB] [--large GB] [--server PATH]",
    summary: "Uploads, replay and restarts with tiered storage",
  },
  {
    name: "scale",
    path: "bench/scale/scale.ts",
    usage: "[OPTIONS] [--group NAME]",
    summary: "JetStream at scale, thousands of imports or filters, and idle TLS connections",
  },
  {
    name: "growth",
    path: "bench/scale/growth.ts",
    usage: "[OPTIONS]",
    summary: "Recovery, searches and memory with millions of subjects, IDs or schedules",
  },
  {
    name: "many-replicated",
    path: "bench/scale/many-replicated.ts",
    usage: "[SERVER]",
    summary: "The cost of 1,000 streams with three replicas",
  },
  {
    name: "dashboard",
    path: "test/browser/scale.ts",
    usage: "",
    summary: "The dashboard with 10,000 streams",
  },
  {
    name: "slow-subscriber",
    path: "bench/features/slow-subscriber.ts",
    usage: "[OPTIONS]",
    summary: "The delay of a healthy subscriber beside a slow one",
  },
  {
    name: "back-pressure",
    path: "bench/back-pressure",
    usage: "[FLAGS] NATS_SERVER SERVER...",
    summary: "Loss and delay beside slow receivers; see bench/back-pressure/README.md",
  },
  {
    name: "distant-mirrors",
    path: "bench/distance/distant-mirrors.ts",
    usage: "HUB [EDGE] [--only TEXT]",
    summary: "Mirrors and requests on a slow link to a leaf node",
  },
  {
    name: "distant-replicas",
    path: "bench/distance/distant-replicas.ts",
    usage: "[SERVER]",
    summary: "Publishes and catch-up between distant servers",
  },
  {
    name: "costs",
    path: "bench/costs",
    usage: "[FLAGS] SERVER OTHER_SERVER",
    summary: "CPU time of each ordinary operation; see bench/costs/README.md",
  },
  {
    name: "go-client",
    path: "bench/go-client",
    usage: "SERVER WORKLOAD REPLICAS",
    summary: "One workload of the Go client, such as services (work queues) or bucket",
  },
  {
    name: "maintenance",
    path: "bench/maintenance",
    usage: "[FLAGS] SERVER",
    summary: "Errors and pauses during maintenance; see bench/maintenance/README.md",
  },
  {
    name: "power",
    path: "bench/power",
    usage: "[FLAGS] SERVER",
    summary: "Power cuts of a simulated disk; see bench/power/README.md",
  },
  {
    name: "report",
    path: "bench/report.ts",
    usage: "--reference PATH [OPTIONS] [--resume | --render]",
    summary: "Rewrites the published figures; needs root and libfuse3-dev",
  },
];
