/** The queries that the watch state machine sends to the directory and to cohort members. */
import { originOf } from "../../core/watch/position.ts";
import { namespaceIn, type DirectoryLookup, type HistoryRead } from "../../core/watch/protocol.ts";
import type { DeploymentName } from "../../model/ids.ts";
import type { Excerpt } from "../../model/watch/status-update.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { deploymentIdOf } from "../../wire/encoding/digest.ts";
import { documentIndexRefOf, indexRefOf, namespacesRef } from "../fleet/directory/charter-records.ts";
import type { Directory } from "../fleet/directory/directory.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { Membership } from "../fleet/membership/membership.ts";
import { queryTimeoutMs } from "../peers/query-members.ts";
import type { Peers } from "../peers/peers.ts";
import { missingDirectoryNodes } from "../requests/deployments/look-up.ts";

export interface WatchQueriesPorts {
  readonly peers: Peers;
  readonly directory: Pick<Directory, "get" | "lookUp">;
  readonly membership: Pick<Membership, "allKnownMembers" | "isSettled">;
  readonly discovery: Discovery;
}

/** Returns the names of all deployments in the directory. Rejects with ProblemError. */
export async function listDeploymentNames(
  directory: Pick<Directory, "get">,
  refsOf: readonly (typeof indexRefOf)[] = [indexRefOf],
): Promise<readonly DeploymentName[]> {
  const names = (await directory.get(namespacesRef)).entries.map(async ({ name: namespace }) => {
    const indexes = await Promise.all(refsOf.map((refOf) => directory.get(refOf(namespace))));
    return indexes
      .flatMap(({ entries }) => entries)
      .filter(({ isPresent }) => isPresent)
      .map(({ name }) => `${namespace}/${name}`);
  });
  return (await Promise.all(names)).flat();
}

export class WatchQueries {
  readonly #ports: WatchQueriesPorts;

  constructor(ports: WatchQueriesPorts) {
    this.#ports = ports;
  }

  /** Includes the cohorts of documents, which the state machine tracks like deployments. */
  listDeployments(): Promise<readonly DeploymentName[]> {
    return listDeploymentNames(this.#ports.directory, [indexRefOf, documentIndexRefOf]);
  }

  /** Looks a deployment up in the directory. Never rejects. */
  async find(name: DeploymentName): Promise<DirectoryLookup> {
    const { directory, discovery, membership } = this.#ports;
    const namespace = namespaceIn(name);
    const id = deploymentIdOf(namespace, name.slice(namespace.length + 1));
    const { charter, ...read } = await directory
      .lookUp(id)
      .catch(() => ({ charter: undefined, respondents: [] }));
    const isMajority = membership.isSettled && missingDirectoryNodes(discovery, id, read).length === 0;
    const origin = charter && { ...originOf(charter, charter.ancestry?.first), isDeleted: charter.deleted };
    return { charter: origin, isMajority };
  }

  /** Fetches part of a deployment's history, or returns undefined if the call fails. Never rejects. */
  async read({
    sighting: { node, statusUpdate },
    bookmark,
    tail,
  }: HistoryRead): Promise<Excerpt | undefined> {
    const request = { group: statusUpdate.group, bookmark, ...omitUndefined({ tail }) };
    return this.#ports.peers.call(node, methods.excerpt, request, queryTimeoutMs).then(
      ({ excerpt }) => excerpt,
      () => undefined,
    );
  }
}
