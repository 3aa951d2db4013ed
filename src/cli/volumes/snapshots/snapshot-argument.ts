/** Finds the snapshot that `DATA@NAME` or `DATA@ID` names, and formats such arguments. */
import type { MusterClient } from "../../../client/muster-client.ts";
import { joined } from "../../../format/counting.ts";
import { formatAge } from "../../../format/duration.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import { hasCode, ProblemError } from "../../../model/problems/problem.ts";
import {
  formatData,
  matchesData,
  type SnapshotRecord,
  type SnapshotsView,
  type SnapshotView,
} from "../../../model/storage/snapshot.ts";
import { usageFailure } from "../../terminal/failure.ts";
import { standsFor } from "../../../model/storage/volumes.ts";
import { parseData, refusePart, type Candidate } from "../data-name.ts";
import { findDeployment } from "../volume-target.ts";

export const snapshotHelp = "DATA@NAME or DATA@ID, as muster volume ls --snapshots prints it";

type Identity = Pick<SnapshotRecord, "id" | "of" | "name">;

/** Returns an argument that selects only this one of `all`. */
export function snapshotArgument({ id, of, name }: Identity, all: readonly Identity[]): string {
  const { replica = 0, ...owner } = of;
  const others = all.filter((one) => one.name === name && one.id !== id && matchesData(owner, one.of));
  if (others.some((one) => (one.of.replica ?? 0) === replica)) return `${formatData(of)}@${id}`;
  return `${formatData(of)}${others.length > 0 && replica === 0 ? "/0" : ""}@${name}`;
}

export interface FoundSnapshot {
  readonly snapshot: SnapshotView;
  readonly argument: string;
  /** With `allowsPart`: the volumes that the argument names, if any. */
  readonly volumes?: readonly string[];
}

/** Rejects unless exactly one snapshot matches. */
export async function findSnapshot(
  client: MusterClient,
  text: string,
  namespace: string,
  noun = "snapshot",
  { allowsPart = false } = {},
): Promise<FoundSnapshot> {
  const [data = "", name = "", extra] = text.split("@");
  if (name === "" || extra !== undefined)
    throw usageFailure(
      `${JSON.stringify(text)} does not name a snapshot`,
      "use DATA@NAME; muster volume ls --snapshots lists the snapshots",
    );
  const parsed = parseData(data, namespace);
  const { snapshots, unreachable } = await listFor(client, parsed);
  const withId = snapshots.filter(({ id }) => id === name);
  const named = withId.length > 0 ? withId : snapshots.filter((one) => one.name === name);
  const candidates = named.some(({ of }) => of.volume !== undefined)
    ? await withUsedVolume(client, parsed)
    : parsed;
  const matches = named.flatMap((snapshot) => {
    const candidate = candidates.find((one) => isOf(one, snapshot));
    return candidate === undefined ? [] : { snapshot, candidate };
  });
  const [match, another] = matches;
  if (match === undefined) {
    const similar = named.map((one) => snapshotArgument(one, snapshots));
    throw new ProblemError({
      code: "not-found",
      message: `there is no ${noun} ${data.includes("/") ? text : `${namespace}/${text}`}${unreachable.length === 0 ? "" : `, unless it is on a node that does not respond: ${joined(unreachable)}`}`,
      next:
        similar.length === 0
          ? "muster volume ls --snapshots lists the snapshots"
          : `that name belongs to ${joined(similar)}`,
    });
  }
  if (another !== undefined)
    throw usageFailure(
      `${text} matches ${matches.length} snapshots`,
      `choose one by its ID: ${matches.map(({ snapshot }) => formatChoice(snapshot)).join(", ")}`,
    );
  const { snapshot, candidate } = match;
  const { volumes } = candidate;
  if (!allowsPart) refusePart(candidate, snapshot.volumes);
  return {
    snapshot,
    argument: snapshotArgument(snapshot, snapshots),
    ...(allowsPart && volumes && { volumes }),
  };
}

function isOf({ data, volumes = [] }: Candidate, snapshot: SnapshotView): boolean {
  return matchesData(data, snapshot.of) && volumes.every((one) => snapshot.volumes.includes(one));
}

function formatChoice({ of, id, nodeName, atMs }: SnapshotView): string {
  return `${formatData(of)}@${id} (on ${nodeName}, ${formatAge(Date.now() - atMs)} old)`;
}

/** Lists the candidates' namespaces. Rejects if the first is forbidden, unless another candidate has snapshots. */
async function listFor(
  client: MusterClient,
  candidates: readonly Candidate[],
): Promise<Omit<SnapshotsView, "operations">> {
  const namespaces = new Set(candidates.map(({ data }) => data.namespace));
  const results = await Promise.allSettled(
    [...namespaces].map((namespace) => client.snapshots.list({ namespace })),
  );
  const lists = results.flatMap((one) => (one.status === "fulfilled" ? one.value : []));
  const snapshots = lists.flatMap((list) => list.snapshots);
  const hasAny = snapshots.some((snapshot) => candidates.some((one) => isOf(one, snapshot)));
  for (const one of results)
    if (one.status === "rejected" && !(hasCode(one.reason, "forbidden") && (hasAny || one !== results[0])))
      throw one.reason;
  return { snapshots, unreachable: lists.flatMap(({ unreachable }) => unreachable) };
}

/** A deployment hides the shared volume of the same name, and stands for its only shared replicated volume. */
async function withUsedVolume(
  client: MusterClient,
  candidates: readonly Candidate[],
): Promise<readonly Candidate[]> {
  let result = candidates;
  for (const candidate of candidates) {
    const { namespace, name } = candidate.data;
    const found = name === undefined ? undefined : await findDeployment(client, { namespace, name });
    if (found === undefined) continue;
    result = result.filter(({ data }) => !matchesData({ namespace, volume: found.name }, data));
    const shared = isKnown(found) ? standsFor(found.spec) : [];
    const [volume, another] = shared.filter((one) => candidate.volumes?.includes(one) ?? true);
    if (volume !== undefined && another === undefined)
      result = [...result, { ...candidate, data: { namespace, volume } }];
  }
  return result;
}
