// Tests that `config check`, `doctor` and the log name a link's certificate that lacks clientAuth.

import { expect, test } from "bun:test";
import { issueCertificate, localNames } from "../support/certificate-authority.ts";
import { HeldPorts } from "../support/held-ports.ts";
import { ServerProcess, serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

const issuer = issueCertificate({ subject: "ca", isCa: true });
const files: Record<string, string> = { "ca.pem": issuer.certificate };
for (const [name, usages] of [
  ["public", ["serverAuth"]],
  ["both", ["serverAuth", "clientAuth"]],
] as const) {
  const { certificate, key } = issueCertificate({
    issuer,
    subject: name,
    names: localNames,
    usages,
  });
  Object.assign(files, { [`${name}.pem`]: certificate, [`${name}.key`]: key });
}

const tls = (name: string): string =>
  `tls { cert_file: ${name}.pem, key_file: ${name}.key, ca_file: ca.pem }`;

/** The listeners for clients, gateways and leaf nodes need no clientAuth in either case. */
function configWith(dialling: string, peerPort: number): string {
  const url = `"tls://127.0.0.1:${peerPort}"`;
  return `${tls("public")}
    authorization { token: secret }
    cluster { name: own, listen: "127.0.0.1:-1", routes: [${url}], ${tls(dialling)} }
    gateway {
      name: own, listen: "127.0.0.1:-1", ${tls("public")}
      gateways: [{ name: own, url: ${url} }, { name: other, url: ${url}, ${tls(dialling)} }]
    }
    leafnodes { listen: "127.0.0.1:-1", ${tls("public")}, remotes: [{ url: ${url}, ${tls(dialling)} }] }
    accounts { SYS {} }
    system_account: SYS`;
}

function linksIn(text: string): readonly string[] {
  return Array.from(text.match(/(?<=lacks clientAuth, .* server's ).*(?= connections)/g) ?? []);
}

test("only the certificates with which a server dials need clientAuth", async () => {
  using held = new HeldPorts();
  const peerPort = held.takeClosing();
  const [config, good] = [configWith("public", peerPort), configWith("both", peerPort)];
  await using server = await ServerProcess.start({
    monitoring: true,
    config,
    files: { ...files, "bad.conf": config, "good.conf": good },
  });
  const output = (...words: readonly string[]): Promise<string> =>
    Bun.spawn([...serverCommand(), ...words], { cwd: server.directory }).stdout.text();
  const links = ["route", "gateway", "leaf node"];
  await waitUntil("the warnings", () => linksIn(server.log()).length === links.length);
  expect(linksIn(await output("config", "check", "bad.conf"))).toEqual(links);
  const fine = await output("config", "check", "good.conf");
  expect(fine).toContain("no errors");
  expect(linksIn(fine)).toEqual([]);
  const diagnosis = await output("doctor", `127.0.0.1:${server.monitoringPort}`);
  expect(linksIn(diagnosis).toSorted()).toEqual(links.toSorted());
  expect(diagnosis).toMatch(
    /none is connected\n {2}the likely cause .* public\.pem lacks clientAuth/,
  );
  expect(diagnosis).toMatch(/error: leaf node.*\n {2}the likely cause/);
});

test("a leaf node and a seed server can work without clientAuth, so they get only notes", async () => {
  using held = new HeldPorts();
  const config = `host: 127.0.0.1
    cluster { name: own, listen: "127.0.0.1:-1", ${tls("public")} }
    leafnodes { remotes: [{ url: "tls://127.0.0.1:${held.takeClosing()}", ${tls("public")} }] }`;
  await using server = await ServerProcess.start({
    monitoring: true,
    config,
    files: { ...files, "own.conf": config },
  });
  const options = { cwd: server.directory };
  const check = Bun.spawn([...serverCommand(), "config", "check", "own.conf", "--strict"], options);
  expect(linksIn(await check.stdout.text())).toEqual(["route", "leaf node"]);
  expect(await check.exited).toBe(0);
  const doctor = Bun.spawn([...serverCommand(), "doctor", `127.0.0.1:${server.monitoringPort}`]);
  expect((await doctor.stdout.text()).match(/^note: .* lacks clientAuth/gm)).toHaveLength(2);
});
