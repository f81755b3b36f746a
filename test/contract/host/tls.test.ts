// Runs the TLS contract tests against the Bun host.

import { BunNetwork } from "../../../src/host/bun-network.ts";
import { BunTls } from "../../../src/host/bun-tls.ts";
import { tlsContract } from "./tls-contract.ts";

tlsContract("the TLS of Bun", new BunNetwork(), new BunTls());
