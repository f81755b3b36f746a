// Describes the faults of a cluster's servers and of the network between them.

import { bigNanosPerMilli, millisPerSecond } from "../../base/time-units.ts";
import { goTime } from "../../formats/go-time.ts";
import { unsupportedRelease, upgradeAdvice } from "../../formats/protocol-level.ts";
import type { AsideData, LostQuorum } from "../../jetstream/public/status.ts";
import type { DuplicatePeer } from "../../links/peer-identities.ts";
import type { RosterEntry } from "./cluster-roster.ts";
import type { Finding } from "./diagnostic.ts";

export const copiedStoreAdvice =
  "nothing was deleted; if the refused server has the newer data, stop the other one and restart the refused one; otherwise stop the refused server, or restart it with an empty store_dir and a name of its own; to form a new cluster from an image of a member, empty store_dir on every server";

export const foreignStoreAdvice =
  "nothing was deleted, and clusters that both have streams are never merged: if servers started without their volumes, restart all of them with their volumes, without waiting for /healthz in between; otherwise correct the routes, or empty the store_dir of the unwanted cluster's servers; do not run rescue";

export function serverDown({ name, lastSeenMillis, isMember }: RosterEntry): Finding {
  const seconds = Math.floor(lastSeenMillis / millisPerSecond);
  return {
    check: "server_down",
    severity: "error",
    subject: `server '${name}'`,
    problem: `it is down, last contact at ${goTime(BigInt(seconds * millisPerSecond) * bigNanosPerMilli)}`,
    advice: isMember
      ? "restart it or restore its network; if it is permanently lost, start a replacement with the same name, or remove it with nats server cluster peer-remove, which needs a meta leader"
      : "restart it or restore its network; it is not in the meta group, so if it was stopped on purpose, there is nothing to remove, and this finding ends a day after the last contact",
  };
}

export function jetStreamStopped({ name }: RosterEntry): Finding {
  return {
    check: "jetstream_stopped",
    severity: "error",
    subject: `server '${name}'`,
    problem: "it is running and reachable, but its JetStream has stopped",
    advice:
      "that server's own findings and its log name the cause, such as a copied store or a full disk",
  };
}

export function replicaDiverged({ subject, account, directory }: AsideData): Finding {
  const warning = account === undefined ? "" : "; deleting the stream also deletes it";
  return {
    check: "replica_diverged",
    severity: "warning",
    subject,
    ...(account !== undefined && { account }),
    problem:
      "it had changes that the cluster lacks, as after a restore of volumes from different times, and was copied from the leader again",
    advice: `the former data is in ${directory}; delete that directory if you do not need the undone changes${warning}`,
  };
}

export function partition(one: string, other: string): Finding {
  const [first, second] = [one, other].sort();
  return {
    check: "missing_link",
    severity: "error",
    subject: `servers '${first}' and '${second}'`,
    problem: `partial network partition: ${first} and ${second} are running, but cannot reach each other`,
    advice: `restore the network between ${first} and ${second}: check firewalls and routing; no restart is needed`,
  };
}

/**
 * A list of routes may name servers that do not exist, which matters only while a server is
 * missing.
 */
export function unresolvedRoute(host: string, isServerMissing: boolean): Finding {
  return {
    check: "name_lookup",
    severity: isServerMissing ? "warning" : "note",
    subject: `route '${host}'`,
    problem: `the DNS lookup of ${host} fails`,
    advice:
      "repair the name server or the name's record, or correct the route; the server retries automatically",
  };
}

export function duplicatePeer({ name, host, owner }: DuplicatePeer): Finding {
  return {
    check: "duplicate_peer",
    severity: "error",
    subject: `server '${name}' at ${host}`,
    problem: `it was refused, because it uses a copy of the store, and so the identity, of the running server '${owner}'`,
    advice: copiedStoreAdvice,
  };
}

export function unsupportedPeer(name: string): Finding {
  return {
    check: "mixed_versions",
    severity: "error",
    subject: `server '${name}'`,
    problem: `it was refused, because it runs ${unsupportedRelease}`,
    advice: upgradeAdvice,
  };
}

export function foreignStores(own: string, others: readonly string[]): Finding {
  return {
    check: "wrong_store",
    severity: "error",
    subject: `server '${own}'`,
    problem: `its store and those of ${others.join(", ")} belong to different clusters`,
    advice: foreignStoreAdvice,
  };
}

export function separateMetaGroup(cluster: string): Finding {
  return {
    check: "wrong_store",
    severity: "error",
    subject: `cluster '${cluster}'`,
    problem:
      "it is configured to share this cluster's JetStream, but has a separate meta group, so each side has its own streams and buckets",
    advice:
      "nothing was deleted; to join them, back up and delete the streams of the leaf cluster, or of either side of a gateway (with tiered streams, move its store directories away instead), and restore them when it has joined, which needs a quorum and Midge 1.8 on all its servers, and in a leaf cluster the system account's remote on every running server; to keep them separate, link them as leaf node and hub with different JetStream domains",
  };
}

export function hubWithoutJetStream(hub: string): Finding {
  return {
    check: "wrong_store",
    severity: "warning",
    subject: `hub server '${hub}'`,
    problem:
      "it has no JetStream, so a leaf node that is connected to it cannot extend the JetStream of its cluster, and both sides may store the same messages",
    advice:
      "add the URLs of the hub's JetStream servers to the leaf node's remotes, and check that it can reach them; to keep JetStream separate, give the leaf node a JetStream domain or `extension_hint: no_extend`",
  };
}

export function strandedServer(name: string): Finding {
  return {
    check: "wrong_store",
    severity: "error",
    subject: `server '${name}'`,
    problem:
      "its cluster had no streams and gave up its meta group to join a hub or supercluster, but this server has no link to that group's leader, so it has no JetStream",
    advice:
      "to join, give every server of its cluster the leaf node remotes, including the system account's, or the gateway; to return to a separate JetStream, back up any streams on its cluster, stop all its servers, move their store directories away, give them a JetStream domain or `extension_hint: no_extend`, start them, and remove the former ones from the hub with `nats server cluster peer-remove`",
  };
}

export function displacedStore(name: string, registered: string): Finding {
  return {
    check: "wrong_store",
    severity: "error",
    subject: `server '${name}'`,
    problem: `it runs on the store of '${registered}', and is listed under that name while another member's store is missing`,
    advice:
      "start a server on the missing volume; if that is lost, start the remaining server with an empty store_dir, or remove the offline member with nats server cluster peer-remove",
  };
}

export function metaQuorumLost({ wiped, voters }: LostQuorum): Finding {
  return {
    check: "meta_no_quorum",
    severity: "error",
    subject: "meta group",
    problem: `it cannot elect a leader, because ${wiped.length} of its ${voters} servers have returned with empty disks: ${wiped.join(", ")}`,
    advice: `restart them on their former volumes if those exist; otherwise run nats server cluster rescue with a quorum of ${voters - wiped.length}, which can lose the latest changes, and then run the doctor again`,
  };
}
