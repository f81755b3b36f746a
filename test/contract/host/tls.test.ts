// Runs the TLS contract tests against the Bun host.

import { BunNetwork } from "../../../src/host/network/bun-network.ts";
import { BunTls } from "../../../src/host/tls/bun-tls.ts";
import { tlsContract } from "./tls-contract.ts";

tlsContract("the TLS of Bun", new BunNetwork(), new BunTls());
