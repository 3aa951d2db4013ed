/** The directory indexes through which nodes with a partial view find aliases and a program's routes. */
import type { RecordRef } from "../../core/directory/record.ts";
import { lineageOf, type CohortRecord } from "../../model/cohort/cohort-record.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import type { Problem } from "../../model/problems/problem.ts";
import type { CohortMember } from "../cohorts/cohort-member.ts";
import { indexRefOf } from "../fleet/directory/cohort-records.ts";
import type { Directory } from "../fleet/directory/directory.ts";
import { documentAliasFields } from "../../model/storage/document-cohort.ts";
import { aliasNamesOf } from "../../model/network/reach.ts";

export const indexPollMs = 2_000;
export const aliasIndexOf = (namespace: string): RecordRef<"index"> => indexRefOf(`aliases ${namespace}`);
export const programIndexOf = (program: string): RecordRef<"index"> => indexRefOf(`program ${program}`);

/** Returns an error if the deployment would be added to the full index of a program. */
export async function fullIndexProblem(
  directory: Pick<Directory, "get" | "queryIsFull">,
  spec: DeploymentSpec,
): Promise<Problem | undefined> {
  for (const program of Object.keys(spec.programs ?? {})) {
    if (!(await directory.queryIsFull(`program ${program}`).catch(() => false))) continue;
    const { entries } = await directory.get(programIndexOf(program));
    if (entries.some(({ names }) => names?.[0] === deploymentName(spec))) continue;
    const message = `${program} has reached its limit of routes for 9,000 deployments; nothing was changed`;
    return { code: "conflict", message, next: "remove the routes of unused deployments" };
  }
  return undefined;
}

/** Removes a deployment whose cohort is lost from the indexes. */
export async function removeFromIndexes(
  directory: Pick<Directory, "put">,
  record: CohortRecord,
): Promise<void> {
  const { deployment: id, epoch, namespace, programNames = [] } = record;
  // The last log index is lost too, so the tombstone supersedes every version of the lineage.
  const order = { epoch, lineage: lineageOf(record), version: Number.MAX_SAFE_INTEGER };
  const refs = [aliasIndexOf(namespace), ...programNames.map(programIndexOf)];
  await Promise.all(refs.map((ref) => directory.put(ref, { name: id, id, ...order, isPresent: false })));
}

export class IndexWriter {
  readonly #directory: Pick<Directory, "put">;
  /** Every member tracks the indexes' keys, so that a new leader can complete its predecessor's removal. */
  readonly #seen = new WeakMap<
    CohortMember,
    { readonly version: string; readonly keys: readonly string[] }
  >();

  constructor(directory: Pick<Directory, "put">) {
    this.#directory = directory;
  }

  stepped(member: CohortMember): void {
    const { state, isCurrentLeader } = member;
    if (state === undefined) return;
    const { spec, status, epoch, deployment: id } = state;
    const version = `${isCurrentLeader} ${status} ${epoch} ${state.specVersion}`;
    const before = this.#seen.get(member);
    if (before?.version === version) return;
    const aliases = aliasNamesOf({ ...spec, ...documentAliasFields(spec) });
    const programs = Object.keys(spec.programs ?? {});
    const listed = new Map(programs.map((program) => [programIndexOf(program).key, [deploymentName(spec)]]));
    if (aliases.length > 0) listed.set(aliasIndexOf(spec.namespace).key, [...aliases]);
    const keys = [...new Set([...listed.keys(), ...(before?.keys ?? [])])].slice(0, 64);
    this.#seen.set(member, { version, keys });
    const order = { name: id, id, epoch, lineage: lineageOf(state), version: state.index };
    for (const key of isCurrentLeader ? keys : []) {
      const names = status === "active" ? listed.get(key) : undefined;
      const entry = { ...order, isPresent: names !== undefined, ...(names && { names }) };
      // The directory keeps retrying a put, even after the put has timed out.
      this.#directory.put({ kind: "index", key }, entry).catch(() => {});
    }
  }
}
