/** Finds the data that `muster volume clone --all` copies, and describes the rest of the namespace. */
import {
  allData,
  conditionOf,
  placesOf,
  targetOf,
  type NamespaceState,
} from "../../../addons/backup/namespace-state.ts";
import { chooseLatest, ownFirst } from "../../../addons/backup/restore-plan.ts";
import { CommandFailure } from "../../../client/failures.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { coverageOf, selectedUsersOf } from "../../../client/queries/backup-coverage.ts";
import { readConfirmed } from "../../../client/queries/known-views.ts";
import { formatPlace, omittedPlacesOf } from "../../../client/queries/omitted-places.ts";
import { joined } from "../../../format/counting.ts";
import { configStoreName } from "../../../model/storage/config.ts";
import { csiStoreName } from "../../../model/storage/csi.ts";
import { formatData, type DataRef } from "../../../model/storage/snapshot.ts";
import { replicaOf } from "../../../model/storage/volume-users.ts";
import {
  deploymentsOf,
  hasKeptVolumes,
  keptVolumesOf,
  mountedSharedVolumesOf,
} from "../../../model/storage/volumes.ts";
import type { VolumeView } from "../../../model/views.ts";
import { latestFailure } from "../backups/choose.ts";
import { readState, type FoundBackup, type FoundCatalog } from "../backups/list.ts";
import { findElsewhere } from "../../../applying/volumes/unfinished.ts";
import { shortId } from "../../../model/ids.ts";
import { ignoreRefusal } from "../../../model/problems/problem.ts";
import { refuseOmissions } from "../omitted-data.ts";
import { silentMachinesOf } from "./silent-machines.ts";
import { readVolumeList } from "./volume-list.ts";

/** The volumes of one snapshot or backup. */
export interface Source {
  readonly of: DataRef;
  readonly volumes: readonly string[];
  readonly shared: readonly string[];
  readonly perReplica: readonly string[];
  /** Sources with a common entry must land on one node, because a deployment mounts them together. */
  readonly ties: readonly string[];
  readonly backup?: FoundBackup;
}

export interface Namespace extends NamespaceState {
  readonly name: string;
  /** The names of the add-ons, which `views` omits. */
  readonly addOns: readonly string[];
  readonly rows: readonly (VolumeView & { readonly node: string })[];
  /** The machines whose volumes `rows` may lack. */
  readonly silent: readonly string[];
  /** The data from clones and imports that no deployment declares. */
  readonly undeclared: readonly DataRef[];
}

export async function readNamespace(client: MusterClient, name: string): Promise<Namespace> {
  const all = await readConfirmed(() => client.deployments(name), "its volumes are unknown");
  const listing = await client.allVolumes();
  const state = await readState(client, name, all, listing);
  const views = selectedUsersOf(state.views, {});
  const addOns = state.views.filter((view) => !views.includes(view)).map((view) => view.name);
  const rows = state.listed.flatMap(({ node, volumes }) =>
    volumes.flatMap((one) =>
      one.namespace === name && !addOns.includes(one.name ?? "") ? { ...one, node } : [],
    ),
  );
  const uses = views.flatMap(({ spec }) => keptVolumesOf(spec));
  const undeclared = (await readVolumeList(client, name)).filter(
    (one) => !views.some((view) => view.name === one.name) && !uses.some((use) => use.volume === one.volume),
  );
  return { ...state, name, views, addOns, rows, undeclared, silent: silentMachinesOf(listing) };
}

/** A namespace that declares no volumes, such as a seed for previews, is cloned with all the data that it has. */
export function declaresData({ views }: Namespace): boolean {
  return views.some(({ spec }) => hasKeptVolumes(spec));
}

export function undeclaredRowsOf({ rows, undeclared }: Namespace): Namespace["rows"] {
  return rows.filter(
    (row) =>
      row.copy === undefined &&
      undeclared.some(({ name, volume = row.volume }) => name === row.name && volume === row.volume),
  );
}

export function liveSources(from: Namespace): readonly Source[] {
  if (!declaresData(from)) return undeclaredSources(from.name, from.rows);
  const rows = undeclaredRowsOf(from);
  const declared = coverageOf(from.views, {}).data.map(({ of }) => {
    const source = declaredSource(from, of);
    const nodes = rows.length === 0 ? [] : placesOf(from, of).map(({ node }) => node);
    return { ...source, ties: [...source.ties, ...nodes] };
  });
  return [...declared, ...undeclaredSources(from.name, rows)];
}

/** Throws if a machine that does not respond may have undeclared data. The snapshot of declared data fails by itself. */
export async function refuseUnreachableData(client: MusterClient, from: Namespace): Promise<void> {
  const { name, listed, silent, undeclared } = from;
  const responded = listed.map(({ node }) => shortId(node));
  const isListed = declaresData(from) || undeclared.length > 0;
  const missing = isListed
    ? await findElsewhere(client, undeclared, responded).catch(ignoreRefusal)
    : undefined;
  if ((missing ?? silent).length === 0) return;
  throw new CommandFailure({
    code: "unreachable",
    message:
      missing === undefined
        ? `no response from ${joined(silent)}, which may have volumes of ${name}; nothing was changed`
        : `cannot clone ${joined(missing)}, because that machine does not respond; nothing was changed`,
    next: "start that machine again; or, if it is lost for good, run muster node forget",
  });
}

function undeclaredSources(namespace: string, rows: Namespace["rows"]): readonly Source[] {
  if (rows.some(({ copy }) => copy !== undefined))
    throw new CommandFailure({
      code: "conflict",
      message: `the namespace ${namespace} has replicated volumes, and no deployment declares them`,
      next: "apply its manifests first",
    });
  // Without specs, only their common node shows which volumes may belong together.
  return [...Map.groupBy(rows, ({ name, volume }) => name ?? `volume:${volume}`).values()].flatMap((list) => {
    const [{ name, volume } = { volume: "" }] = list;
    if (name === undefined)
      return {
        of: { namespace, volume },
        volumes: [volume],
        shared: [volume],
        perReplica: [],
        ties: nodesOf(list),
      };
    const numbered = new Set(list.flatMap((row) => replicaOf(row.volume) ?? []));
    const replicas = numbered.size > 0 ? [...numbered] : [...nodesOf(list).keys()];
    const volumes = [...new Set(list.map(mountNameOf))];
    const perReplica = volumes.filter((one) => !list.some((row) => row.volume === one));
    return replicas.map((replica): Source => {
      const ties = nodesOf(list).length === 1 ? nodesOf(list) : [];
      return { of: { namespace, name, replica }, volumes, shared: [], perReplica, ties };
    });
  });
}

const nodesOf = (rows: Namespace["rows"]): readonly string[] => [...new Set(rows.map(({ node }) => node))];

/** Returns `data` for the volume `data.1` of a replica. */
const mountNameOf = ({ volume }: VolumeView): string => volume.replace(/\.\d+$/, "");

function declaredSource(from: Namespace, of: DataRef): Source {
  const { volumes = [], sharedVolumes: shared } = targetOf(from, of);
  const users = deploymentsOf(of, from.views, { withShared: true });
  const uses = users.flatMap(({ name, spec }) => (name === of.name ? keptVolumesOf(spec) : []));
  return {
    of,
    volumes,
    shared,
    perReplica: [...new Set(uses.flatMap(({ volume, perReplica }) => (perReplica ? volume : [])))],
    ties: users.flatMap(({ spec }) => mountedSharedVolumesOf(spec)),
  };
}

/** Returns the latest backup of each data. Throws if `latest` is ambiguous. */
export function backupSources(from: Namespace, catalog: FoundCatalog): readonly Source[] {
  const isDeclared = declaresData(from);
  const sources: Source[] = [];
  for (const of of allData(from, ownFirst(catalog))) {
    if (from.addOns.includes(of.name ?? "") || (isDeclared && conditionOf(from, of) === "undeclared"))
      continue;
    const done = sources.flatMap(({ shared }) => shared);
    if (of.volume !== undefined && done.includes(of.volume)) continue;
    const target = targetOf(from, of);
    const choice = chooseLatest(catalog, target);
    if (choice.kind === "none") continue;
    if (choice.kind !== "chosen") throw latestFailure(catalog, target, choice);
    const { backup } = choice;
    if (!isDeclared && (of.replica ?? 0) > 0)
      throw new CommandFailure({
        code: "conflict",
        message: `${formatData(of)} has backups, but only its spec shows whether its volumes are perReplica`,
        next: `apply the manifests of ${from.name} first, with replicas: 0`,
      });
    const source = isDeclared
      ? declaredSource(from, of)
      : { of, volumes: backup.volumes, shared: backup.sharedVolumes, perReplica: [], ties: [from.name] };
    const isNew = (volume: string): boolean =>
      backup.volumes.includes(volume) && !(source.shared.includes(volume) && done.includes(volume));
    const volumes = source.volumes.filter(isNew);
    if (volumes.length > 0)
      sources.push({
        ...source,
        volumes,
        shared: source.shared.filter((one) => volumes.includes(one)),
        backup,
      });
  }
  return sources;
}

/** Returns a note for each part of the source that the target does not get. Throws for data, unless `isPartial`. */
export async function omissionNotes(
  client: MusterClient,
  from: Namespace,
  into: Namespace,
  sources: readonly Source[],
  isPartial: boolean,
): Promise<readonly string[]> {
  const places = from.views
    .flatMap(omittedPlacesOf)
    .map(
      (place) =>
        `not cloned: ${formatPlace(place)}${place.kind === "unnamed" ? "" : `; if ${into.name} mounts the same storage, it changes the data of ${from.name}`}`,
    );
  const isCloned = ({ namespace, name, volume }: DataRef & { readonly volume: string }): boolean =>
    sources.some(({ of, volumes, shared }) =>
      name === undefined
        ? shared.includes(volume)
        : of.namespace === namespace && of.name === name && volumes.includes(volume),
    );
  const declared = from.views.flatMap(({ namespace, spec }) =>
    keptVolumesOf(spec).map((use) => ({ namespace, ...use })),
  );
  const lacking = new Set(
    declared
      .filter((use) => !isCloned(use))
      .map(({ name, volume }) => (name === undefined ? volume : `${name}/${volume}`)),
  );
  const fromBackups = sources.some(({ backup }) => backup !== undefined);
  const absent = [...lacking].map(
    (volume) => `not cloned: the volume ${volume}, which has no ${fromBackups ? "backup" : "data yet"}`,
  );
  const notes = [...places, ...absent];
  refuseOmissions(fromBackups ? notes : places, isPartial);
  const stores = (await client.stores.list(from.name))
    .map(({ name }) => name)
    .filter((name) => ![configStoreName, csiStoreName, ...from.addOns].includes(name));
  if (stores.length > 0) notes.push(`not cloned: the stores of ${from.name} (${joined(stores)})`);
  for (const kind of ["secret", "config"] as const) {
    const present = (await client.configs.list(kind, into.name)).map(({ name }) => name);
    const missing = (await client.configs.list(kind, from.name))
      .filter(({ users }) => users.length === 0 || users.some(({ name }) => !from.addOns.includes(name)))
      .flatMap(({ name }) => (present.includes(name) ? [] : name));
    if (missing.length > 0)
      notes.push(
        `not cloned: the ${kind}s that ${into.name} lacks (${joined(missing)}); ${
          kind === "secret"
            ? `a cloned database keeps its password, so set the same values with muster secret set -n ${into.name} --env-file FILE`
            : `create each with muster config set NAME -n ${into.name}`
        }`,
      );
  }
  return notes;
}
