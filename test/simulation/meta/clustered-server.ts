// Implements a simulated cluster server that runs the real meta group and replication code. A small
// key-value store takes the place of a stream.

import { ClusterService } from "../../../src/jetstream/meta-group/cluster-service.ts";
import { isMetaGroup } from "../../../src/jetstream/meta-group/meta-group.ts";
import type { ReplicaHost } from "../../../src/jetstream/meta-group/placed-replicas.ts";
import type { ReplicaGroup } from "../../../src/replication/replica-group.ts";
import type { PeerId } from "../../../src/replication/replica-id.ts";
import type { LogDeps } from "../../../src/storage/log/log-deps.ts";
import { makeStorage } from "../../../src/storage/make-storage.ts";
import type { SimulatedMachine, Simulation } from "../host/simulation.ts";
import { KeyValueState } from "../replication/key-value-state.ts";
import { SocketTransport } from "../replication/socket-transport.ts";
import { transferWhileUnfit } from "../replication/unfit-groups.ts";

const directory = "/data/cluster";
const stateDirectory = "/data/state";
const segmentBytes = 30_000;
const messagePort = 7001;

export class ClusteredServer {
  readonly address: string;
  readonly machine: SimulatedMachine;
  service: ClusterService | null = null;
  readonly #others: readonly string[];

  constructor(simulation: Simulation, address: string, addresses: readonly string[]) {
    this.address = address;
    this.machine = simulation.machine(address);
    this.#others = addresses.filter((other) => other !== address);
    this.machine.disk.makeDirectory("/data");
    this.machine.disk.syncDirectoryNow("/");
  }

  begin(): void {
    const { network, ...host } = this.machine.begin();
    const { disk, clock, timers, random, log, checksumModule, compression } = host;
    const ports = { disk, clock, timers, random, log, checksumModule, compression };
    const storage = makeStorage({ ...ports, syncIntervalMillis: 0, wake: () => undefined });
    const messages = new SocketTransport(network, timers, this.#others, messagePort);
    const bytes = { fileBytes: 1e9, memoryBytes: 1e9 };
    const service = new ClusterService({
      isVotingCluster: () => true,
      storage,
      directory,
      sealer: null,
      messages,
      segmentBytes,
      frames: new SocketTransport(network, timers, this.#others),
      others: () => (messages.reached.length === this.#others.length ? messages.reached : null),
      describeServer: () => ({ name: this.address, cluster: "C", tags: [], ...bytes }),
      host: this.#host(storage),
      onLeading: () => undefined,
      onChanged: () => undefined,
      onDismissed: () => undefined,
      onGroupChanged: () => undefined,
      onUnsupportedPeer: () => undefined,
    });
    this.service = service;
    service.start();
    transferWhileUnfit(storage, service.replicator);
  }

  end(hasPower: boolean): void {
    this.service = null;
    if (hasPower) {
      this.machine.kill();
    } else {
      this.machine.losePower();
    }
  }

  get peer(): PeerId | null {
    return this.service?.replicator.peer ?? null;
  }

  get leadsAll(): boolean {
    return this.service?.meta.isLeading === true;
  }

  group(name: string): ReplicaGroup | undefined {
    return this.service?.replicator.group(name);
  }

  /** Lists each replica by its group and its name. */
  get replicas(): readonly string[] {
    const { replicator } = this.service ?? {};
    const names = replicator?.names.filter((name) => !isMetaGroup(name)) ?? [];
    return names.map((name) => `${name} ${replicator?.replicaOf(name)}`);
  }

  #host(storage: LogDeps): ReplicaHost {
    const { disk } = this.machine;
    return {
      serve: () => false,
      isSettled: () => false,
      separate: () => undefined,
      isInTransition: () => false,
      open: (replica) => new KeyValueState(storage, stateDirectory, replica),
      placed: () => undefined,
      erase: (replica, onDone) => {
        const path = `${stateDirectory}/${replica}`;
        if (disk.exists(path)) {
          disk.remove(path);
        }
        onDone();
      },
    };
  }
}
