// Runs the rehearsal of deploy/README.md as written, and then tests its page in Chromium, its
// users with the Go and Python clients, and what each user is denied.

import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { appendFileSync, cpSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect, type NatsConnection, wsconnect } from "@nats-io/transport-node";
import { root } from "../architecture/source-files.ts";
import { launchBrowser } from "../browser/launch-browser.ts";
import { go, hasGo } from "../compare/go-modules.ts";
import { Container, canRunContainers } from "../support/container.ts";
import { canRunProcedures, maxProcedureMillis, Shell, stepsIn } from "./procedure.ts";

const read = (...path: readonly string[]): string => readFileSync(join(...path), "utf8");

/** No restricted user may publish to these. */
const administration = [
  "$JS.API.STREAM.DELETE.JOBS",
  "$JS.API.STREAM.PURGE.KV_status",
  "$JS.API.STREAM.UPDATE.JOBS",
  "$JS.API.STREAM.CREATE.OTHER",
  "$JS.API.STREAM.RESTORE.OTHER",
  "$JS.API.STREAM.MSG.GET.JOBS",
  "$JS.API.STREAM.INFO.JOBS",
  "$JS.API.CONSUMER.CREATE.JOBS.other",
  "$JS.API.CONSUMER.DELETE.JOBS.workers",
  "$SYS.REQ.SERVER.PING",
  "dead.jobs",
];

/** Each user must be denied the subjects of all the others. */
const ownSubjects = {
  backup: { publish: ["$JS.API.STREAM.SNAPSHOT.JOBS"], subscribe: ["_INBOX.backup.>"] },
  service: { publish: ["jobs.forged"], subscribe: ["_INBOX.service.>", "api.submit"] },
  worker: {
    publish: [
      "$KV.status.forged",
      "$JS.API.CONSUMER.MSG.NEXT.JOBS.workers",
      "$JS.ACK.JOBS.workers.1.1.1.1.0",
    ],
    subscribe: ["_INBOX.worker.>"],
  },
  browser: {
    publish: [
      "api.submit",
      "$JS.API.CONSUMER.CREATE.KV_status",
      "$JS.API.CONSUMER.CREATE.KV_status.other",
    ],
    subscribe: ["_INBOX.browser.>"],
  },
} as const;

async function nextError(client: NatsConnection, action: () => void): Promise<string> {
  const statuses = client.status();
  action();
  for await (const status of statuses) {
    if (status.type === "error") {
      return status.error.message;
    }
  }
  return "the connection was closed";
}

const hasTools = ["openssl", "curl", "node", "npx", "python3"].every(
  (program) => Bun.which(program) !== null,
);
// Only Linux has the addresses 127.0.0.2 and 127.0.0.3 by default.
const canRun = canRunProcedures && hasTools && process.platform === "linux";
if (!canRun) {
  process.stderr.write(
    "Skipping the deployment guide: it needs Linux, nats, jq, openssl, curl, node, npx and python3.\n",
  );
}
const hasPythonClient = canRun && Bun.spawnSync(["python3", "-c", "import nats, aiohttp"]).success;
if (canRun && !(hasGo && hasPythonClient)) {
  process.stderr.write(
    "Skipping some clients of the deployment guide: they need Go, and nats-py with aiohttp.\n",
  );
}

describe.if(canRun)("the deployment guide", () => {
  const guide = read(root, "deploy/README.md");
  const stepsOf = (name: string) => stepsIn(guide).filter(({ procedure }) => procedure === name);
  const steps = stepsOf("deployment");
  const indexOf = (text: string): number => steps.findIndex(({ script }) => script.includes(text));
  let shell: Shell;
  const run = (script: string, expected = ""): Promise<void> =>
    shell.run([{ procedure: "deployment", script, expected, isRetried: false }]);
  const logs = (): string => ["n1", "n2", "n3"].map((name) => own(`run/${name}.log`)).join("\n");
  const violations = () => logs().match(/.*Violation.*/g);
  const own = (path: string): string => read(shell.directory, "midge-rehearsal", path).trim();
  const address = (port: number): string => shell.withFreePorts(`127.0.0.1:${port}`);
  const overTcp = (user: string, pass = own(`passwords/${user}`)): Promise<NatsConnection> =>
    connect({ servers: address(4222), tls: { ca: own("ca/clients.pem") }, user, pass });
  const overWebSocket = (user: string, origin = "https://app.example.com") =>
    wsconnect({
      servers: `wss://${address(8443)}`,
      user,
      pass: own(`passwords/${user}`),
      inboxPrefix: `_INBOX.${user}`,
      wsFactory: async (url: string) => ({
        socket: new WebSocket(url, { tls: { ca: own("ca/clients.pem") }, headers: { origin } }),
        encrypted: true,
      }),
    });

  beforeAll(() => {
    const source = join(root, "deploy/production");
    const files = readdirSync(source).filter((name) => name !== "app");
    shell = new Shell(files.map((name) => read(source, name)));
    cpSync(join(root, "deploy"), join(shell.directory, "deploy"), { recursive: true });
    for (const name of files) {
      const text = shell.withFreePorts(read(source, name));
      writeFileSync(join(shell.directory, "deploy/production", name), text);
    }
    // The default would add up to 30 seconds to the rolling restart.
    const config = join(shell.directory, "deploy/production/midge.conf");
    appendFileSync(config, 'lame_duck_grace_period: "1s"\n');
  });
  afterAll(() => shell[Symbol.asyncDispose]());

  test(
    "exports the streams of a development server, with a note that they have one replica",
    async () => {
      const ports = "-p 4222 -m -1 --http_gateway 0 --websocket 0 --mqtt 0";
      const file = "deploy/production/definitions.conf";
      await run(
        `REPLICAS=1 midge dev ${ports} --definitions ${file} --verbose &`,
        "Server is ready",
      );
      await shell.run(stepsOf("export"));
      await run("kill $! && wait $!");
      expect(JSON.parse(read(shell.directory, "definitions.json")).streams).toHaveLength(2);
      expect(shell.output).toContain("note: DEAD, JOBS, status have one replica.");
    },
    maxProcedureMillis,
  );

  test(
    "works as written, and the application is denied nothing",
    async () => {
      const restore = indexOf("backup restore");
      await shell.run(steps.slice(0, restore));
      // A reader who tests a backup later has a new shell, with only the definitions of site.sh.
      await run("unset name names user hash leader");
      await shell.run(steps.slice(restore, -1));
      expect(violations()).toEqual([expect.stringContaining("jobs.forged")]);
      const later = ["n1", "n2", "n3", "password", "restore"].map((event) => `after-${event}`);
      const jobs = ["first", "during-crash", ...later];
      expect([...(shell.output.match(/(?<=^Job )\S+(?= is done$)/gm) ?? [])]).toEqual(jobs);
      expect(shell.output).toContain("4 unchanged");
      expect(shell.output).not.toContain("FAILED");
      expect(logs().match(/Entering lame duck mode/g)).toHaveLength(3);
      expect(logs()).not.toMatch(/ missed \d+ message/);
      await run(
        `for host in "\${HOSTS[@]}"; do
          curl -sf --cacert "$NATS_CA" -u "monitor:$(cat passwords/monitor)" "https://$host:8222/metrics"
        done >run/metrics && echo "Metrics are saved"`,
        "Metrics are saved",
      );
      const missed = /^midge_(?:consumer_missed|diagnostics.*"consumer_(?:missed|near_limit)").*/gm;
      const samples = own("run/metrics").match(missed) ?? [];
      expect(new Set(samples.map((line) => line.split(" ").at(-1)))).toEqual(new Set(["0"]));
    },
    maxProcedureMillis,
  );

  test(
    "has a page that lists the finished jobs, and follows the bucket when the servers restart",
    async () => {
      await using browser = await launchBrowser();
      if (browser === null) {
        return;
      }
      // A reader imports the CA instead.
      const page = await browser.newPage({ ignoreHTTPSErrors: true });
      const job = (name: string) => page.getByText(`Job ${name} is done`);
      await page.goto(`http://${address(8420)}`);
      await job("first").waitFor();
      expect(await page.getByRole("status").textContent()).toBe("Connected");
      await run("submit second");
      await job("second").waitFor();
      await run("as_user admin nats kv del status second --force");
      await job("second").waitFor({ state: "detached" });
      await run(
        "for name in n1 n2 n3; do stop $name && start_server $name && wait_healthy; done; submit third",
      );
      await job("third").waitFor({ timeout: 120_000 });

      await page.goto(shell.withFreePorts("http://localhost:8420"));
      await page.getByText("Cannot watch the jobs").waitFor();
    },
    maxProcedureMillis,
  );

  /** The program replaces the service and the worker, so that they cannot do its work. */
  async function runInstead(program: string, job: string): Promise<void> {
    const before = violations();
    await run("stop service; stop worker");
    try {
      await run(`${program} ${job}`, `Job ${job} is done`);
    } finally {
      await run("start_program service; start_program worker");
    }
    expect(violations()).toEqual(before);
  }

  test.skipIf(!hasGo)(
    "lets nats.go act as the service, the worker and the browser",
    async () => {
      const program = join(shell.directory, "guide-client");
      // The example's module provides the version and the checksums of nats.go.
      const source = join(import.meta.dir, "guide-client.go");
      go(join(root, "examples/worker"), ["build", "-o", program, source]);
      await runInstead(Bun.$.escape(program), "go");
    },
    maxProcedureMillis,
  );

  test.skipIf(!hasPythonClient)(
    "lets nats-py act as the service, the worker and the browser",
    () => runInstead(`python3 ${Bun.$.escape(join(import.meta.dir, "guide-client.py"))}`, "python"),
    maxProcedureMillis,
  );

  test(
    "changes one password, and disconnects only that user",
    async () => {
      const old = own("passwords/worker");
      await using admin = await overTcp("admin");
      await using worker = await overTcp("worker");
      const reloads = (): number => logs().split("Reloaded server configuration").length;
      const [before, adminId] = [reloads(), admin.info?.client_id];
      await shell.run(steps.slice(indexOf("user=worker"), indexOf("after-password") + 1));
      expect(reloads() - before).toBe(3);
      expect(await worker.closed()).toMatchObject({ message: "Authorization Violation" });
      await expect(overTcp("worker", old)).rejects.toThrow("Authorization Violation");
      await admin.flush();
      expect(admin.info?.client_id).toBe(adminId);
    },
    maxProcedureMillis,
  );

  test("lets no consumer of a visitor outlast five idle minutes", async () => {
    await using client = await overWebSocket("browser");
    const { consumers } = await jetstreamManager(client, { checkAPI: false });
    const fiveMinutes = 300 * 1e9;
    const create = (name: string, inactive_threshold = 0) =>
      consumers.add("KV_status", { durable_name: name, ack_policy: "none", inactive_threshold });
    expect((await create("durable")).config.inactive_threshold).toBe(fiveMinutes);
    await expect(create("lasting", fiveMinutes + 1)).rejects.toThrow("inactive threshold");
  });

  test.each(Object.keys(ownSubjects))("denies %s the subjects of other users", async (user) => {
    await using client = await (user === "browser" ? overWebSocket(user) : overTcp(user));
    const others = Object.entries(ownSubjects).flatMap(([name, of]) => (name === user ? [] : [of]));
    for (const subject of [...administration, ...others.flatMap(({ publish }) => publish)]) {
      expect(await nextError(client, () => client.publish(subject))).toContain(
        `Permissions Violation for Publish to "${subject}"`,
      );
    }
    const wide = [">", "_INBOX.>", "jobs.*", "$KV.status.>"];
    for (const subject of [...wide, ...others.flatMap(({ subscribe }) => subscribe)]) {
      expect(await nextError(client, () => client.subscribe(subject))).toContain(
        `Permissions Violation for Subscription to "${subject}"`,
      );
    }
  });

  test("does not let the browser have a reply delivered to the work queue", async () => {
    await using client = await overWebSocket("browser");
    const send = (): void => client.publish("api.submit", "name", { reply: "jobs.forged" });
    expect(await nextError(client, send)).toContain("Permissions Violation");
  });

  test("keeps the two accounts apart", async () => {
    await using admin = await overTcp("admin");
    await expect(admin.request("$SYS.REQ.SERVER.PING.VARZ")).rejects.toThrow("no responders");
    await using sys = await overTcp("sys");
    await expect(sys.request("api.submit", "name")).rejects.toThrow("no responders");
  });

  test("rejects a wrong password, port or origin", async () => {
    await expect(overTcp("admin", "wrong")).rejects.toThrow("Authorization Violation");
    await expect(overTcp("browser")).rejects.toThrow("Authorization Violation");
    await expect(overWebSocket("admin")).rejects.toThrow("Authorization Violation");
    await expect(overWebSocket("browser", "https://other.example.com")).rejects.toThrow();
  });

  test("serves metrics only to the monitoring user", async () => {
    const statusWith = async (headers: Record<string, string>): Promise<number> => {
      const tls = { ca: own("ca/clients.pem") };
      return (await fetch(`https://${address(8222)}/metrics`, { tls, headers })).status;
    };
    expect(await statusWith({})).toBe(401);
    const login = btoa(`monitor:${own("passwords/monitor")}`);
    expect(await statusWith({ authorization: `Basic ${login}` })).toBe(200);
  });

  test.skipIf(!canRunContainers)(
    "installs a server that starts as the unit's user, and whose files are private",
    async () => {
      const files = readdirSync(join(shell.directory, "midge-rehearsal/servers/n1")).map(
        (name) => `cat >n1/${name} <<'END'\n${own(`servers/n1/${name}`)}\nEND`,
      );
      const installs = guide.match(/(?<=^ +sudo )(?:useradd|install .*\/etc\/midge).*/gm) ?? [];
      const unit = `${own("midge.service")}\n${own("working-directory.conf")}`;
      const [user, directory, start] = [
        /^User=(.*)/m,
        /^WorkingDirectory=(.*)/m,
        /^ExecStart=(.*)/m,
      ].map((key) => key.exec(unit)?.[1]);
      const stateDirectory = `install -d -o ${user} /var/lib/midge`;
      const setup = ["mkdir n1", ...files, ...installs, stateDirectory].join("\n");
      const command = `cd ${directory} && exec setpriv --reuid=${user} --regid=${user} --clear-groups ${start}`;
      await using container = new Container("root", ["sh", "-c", command], setup);
      await container.waitForLog("Server is ready");
      expect(container.exec("find /etc/midge -perm /027")).toBe("");
    },
  );

  test("ends by stopping everything", () => shell.run(steps.slice(-1)), maxProcedureMillis);
});
