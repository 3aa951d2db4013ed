/** The queries that the watch state machine sends to the directory and to cohort members. */
import { withoutFreed } from "../../core/directory/kinds/namespaces.ts";
import { lineageIn, originOf } from "../../core/watch/position.ts";
import {
  namespaceIn,
  type DirectoryLookup,
  type HistoryRead,
  type MemberUpdate,
} from "../../core/watch/protocol.ts";
import type { DeploymentName } from "../../model/ids.ts";
import type { Excerpt } from "../../model/watch/status-update.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { deploymentIdOf } from "../../wire/encoding/digest.ts";
import { requestView } from "../cohorts/routing/view-request.ts";
import { documentIndexRefOf, indexRefOf, namespacesRef } from "../fleet/directory/cohort-records.ts";
import type { Directory, LookedUp } from "../fleet/directory/directory.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { Membership } from "../fleet/membership/membership.ts";
import { queryTimeoutMs } from "../peers/query-members.ts";
import type { Peers } from "../peers/peers.ts";
import { missingDirectoryNodes, witnessesOf } from "../requests/deployments/look-up.ts";
import { pause, type Clock } from "../../ports/clock.ts";

/** With a partial view, the indexes of this many namespaces are read in a second. */
const namespacesPerSecond = 100;

export interface WatchQueriesPorts {
  readonly clock: Clock;
  readonly peers: Peers;
  readonly directory: Pick<Directory, "get" | "lookUp">;
  readonly membership: Pick<Membership, "isSettled">;
  readonly discovery: Discovery;
}

/** Returns the names of all deployments in the directory. Rejects with ProblemError. */
export async function listDeploymentNames(
  directory: Pick<Directory, "get">,
  refsOf: readonly (typeof indexRefOf)[] = [indexRefOf],
  namespaces?: readonly { readonly name: string }[],
): Promise<readonly DeploymentName[]> {
  const names = (namespaces ?? withoutFreed((await directory.get(namespacesRef)).entries)).map(
    async ({ name: namespace }) => {
      const indexes = await Promise.all(refsOf.map((refOf) => directory.get(refOf(namespace))));
      return indexes
        .flatMap(({ entries }) => entries)
        .filter(({ isPresent }) => isPresent)
        .map(({ name }) => `${namespace}/${name}`);
    },
  );
  return (await Promise.all(names)).flat();
}

export class WatchQueries {
  readonly #ports: WatchQueriesPorts;

  constructor(ports: WatchQueriesPorts) {
    this.#ports = ports;
  }

  /** Includes the cohorts of documents, which the state machine tracks like deployments. */
  async listDeployments(scope: readonly string[] | undefined): Promise<readonly DeploymentName[]> {
    const { clock, directory, discovery } = this.#ports;
    const left =
      scope?.map((name) => ({ name })) ?? withoutFreed((await directory.get(namespacesRef)).entries);
    for (let names: DeploymentName[] = []; ; await pause(clock, 1_000)) {
      const batch = left.splice(0, discovery.isPartial ? namespacesPerSecond : Infinity);
      names = names.concat(await listDeploymentNames(directory, [indexRefOf, documentIndexRefOf], batch));
      if (left.length === 0) return names;
    }
  }

  /** Looks a deployment up in the directory. Never rejects. */
  async find(name: DeploymentName, leader?: MemberUpdate): Promise<DirectoryLookup> {
    const { directory, discovery, membership } = this.#ports;
    const namespace = namespaceIn(name);
    const id = deploymentIdOf(namespace, name.slice(namespace.length + 1));
    const isAnyDown = discovery.sample().some(({ status }) => status === "suspect" || status === "dead");
    const { record, ...read } = await directory
      .lookUp(id)
      .catch((): LookedUp => ({ record: undefined, respondents: [] }));
    const isMajority = membership.isSettled && missingDirectoryNodes(discovery, id, read).length === 0;
    const mayBePartitioned =
      isAnyDown || witnessesOf(discovery, id, read).some((one) => !read.respondents.includes(one.id));
    const origin = record && { ...originOf(record, record.ancestry?.first), isDeleted: record.deleted };
    const confirmed = leader && (await this.#confirm(leader));
    return { record: origin, isMajority, mayBePartitioned, voters: record?.voters, confirmed };
  }

  async #confirm({ node, statusUpdate: { group } }: MemberUpdate): Promise<DirectoryLookup["confirmed"]> {
    const request = { group, what: "cohort", isConfirmed: true } as const;
    const response = await requestView(this.#ports.peers, node, request, queryTimeoutMs).catch(
      () => undefined,
    );
    if (response?.kind !== "done") return undefined;
    return { lineage: lineageIn(group), index: response.value.freshness.index };
  }

  /** Fetches part of a deployment's history, or returns undefined if the call fails. Never rejects. */
  async read({
    memberUpdate: { node, statusUpdate },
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
