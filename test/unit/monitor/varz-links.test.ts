import { expect, test } from "bun:test";
import { applyFlags } from "../../../src/config/flags.ts";
import { varz } from "../../../src/monitor/pages/varz.ts";
import { optionsOf } from "../config/loading.ts";
import { FakeView } from "./fake-view.ts";

test("server links are shown as configured, with their actual ports and without secrets", () => {
  const view = new FakeView();
  view.who = { ...view.who, cluster: "c" };
  view.settings = applyFlags(
    optionsOf(`
      cluster {
        name: c, listen: "127.0.0.1:-1", routes: ["nats://u:secret@127.0.0.1:1"], pool_size: 5
        authorization { user: u, password: secret, timeout: 3 }, write_timeout: retry
      }
      gateway {
        name: c, port: 7222, gateways: [{name: d, urls: ["nats://[::1]:3"]}], reject_unknown: true
        tls { cert_file: c, key_file: k }
      }
      leafnodes {
        port: -1, write_deadline: "4s"
        remotes: [{url: "nats://x:secret@127.0.0.1:2", account: A, deny_imports: q, deny_exports: r}]
      }`),
    {},
  );
  const page = JSON.parse(JSON.stringify(varz(view, {})));
  expect(page).toMatchObject({
    cluster: {
      name: "c",
      addr: "127.0.0.1",
      cluster_port: 6222,
      auth_timeout: 3,
      urls: ["127.0.0.1:1"],
      tls_timeout: 2,
      pool_size: 5,
      write_timeout: "retry",
    },
    gateway: {
      name: "c",
      host: "0.0.0.0",
      port: 7222,
      auth_timeout: 3,
      tls_timeout: 2,
      tls_required: true,
      tls_verify: true,
      gateways: [{ name: "d", urls: ["[::1]:3"] }],
      reject_unknown: true,
    },
    leaf: {
      host: "0.0.0.0",
      port: 7422,
      auth_timeout: 2,
      tls_timeout: 2,
      remotes: [
        { local_account: "A", urls: ["127.0.0.1:2"], deny: { exports: ["r"], imports: ["q"] } },
      ],
      write_deadline: 4_000_000_000,
    },
  });
  expect(JSON.stringify(page)).not.toContain("secret");
});
