/**
 * Reads the facts for a deployment's page that the watch does not include. The spec may contain passwords, so
 * the page gets only names and paths from it.
 */
import { releasesOfDeployment } from "../../../applying/releases/history.ts";
import { parseEvent } from "../../../model/causes/parse.ts";
import { releaseOfVersion } from "../../../model/deployment/release.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { managerOf, revertNote } from "../../../client/queries/gitops.ts";
import { findTemplate, readCommits } from "../../../client/queries/version-commits.ts";
import type { HistoryEvent } from "../../../model/cohort/event.ts";
import { type ReplicaTemplate, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { allVolumeMountsOf, versionContents, type VolumeMount } from "../../../model/deployment/template.ts";
import { ignoreNotFound, ProblemError } from "../../../model/problems/problem.ts";
import { embeddedConfigOf } from "../../../model/storage/config.ts";
import type { DeploymentView } from "../../../model/views.ts";
import type { DeploymentDetails, Named } from "../page-messages.ts";
import { applicationOf } from "./application-poller.ts";
import { useOf } from "../../../model/storage/volumes.ts";

export async function readDetails(
  client: MusterClient,
  key: Named,
  signal: AbortSignal,
): Promise<DeploymentDetails> {
  const view = await client.inspect(key);
  const { spec, rollout, templateHash } = view;
  const [events, { commits, commitsNote }, releases] = await Promise.all([
    Array.fromAsync(client.events(key, { follow: false, sinceIndex: 0, signal })).catch(() => []),
    commitsOf(client, view),
    releasesOfDeployment(client, spec),
  ]);
  const versions = rollout === undefined ? [] : [...rollout.former, { ...rollout, templateHash }];
  return {
    aliases: [...(spec.aliases ?? []), ...(spec.aliasMaps ?? []).map(({ name }) => name)],
    volumes: [...Map.groupBy(allVolumeMountsOf(spec.template), ({ volume }) => volume)].map(
      ([name, mounts]) => ({
        name,
        targets: [...new Set(mounts.map(({ target }) => target))],
        kind: [...new Set(mounts.map((mount) => volumeKind(spec, mount)))].join(", "),
      }),
    ),
    secrets: secretsOf(spec.template),
    contents: versionContents(spec.template),
    versions: versions.map((one) => {
      const found = releaseOfVersion(releases, key.name, one.templateHash);
      return {
        version: one.version,
        author: authorOf(events, one.declaredMs),
        commit: findTemplate(commits, key.name, one.templateHash) ?? found?.release.commit,
        sameAs: restoredVersionOf(events, one.declaredMs),
        release: found && { number: found.release.number, fields: found.change.fields },
      };
    }),
    commitsNote,
  };
}

/** Returns a warning about a manual change to a deployment that GitOps or Helm manages. */
export async function managementNotes(client: MusterClient, key: Named): Promise<readonly string[]> {
  const view = await client.inspect(key);
  const manager = await findManager(client, view);
  if (manager !== undefined) return [await revertNote(client, manager)];
  const application = applicationOf(view, []);
  return application?.kind === "helm"
    ? [`the Helm release ${application.name} does not record this change, and its next upgrade may revert it`]
    : [];
}

async function findManager(client: MusterClient, view: DeploymentView): Promise<DeploymentView | undefined> {
  const { namespace, application: name } = view.spec;
  if (name === undefined) return undefined;
  const owner = await client.inspect({ namespace, name }).catch(ignoreNotFound);
  return owner && managerOf(view, [owner]);
}

async function commitsOf(client: MusterClient, view: DeploymentView) {
  try {
    const manager = await findManager(client, view);
    return { commits: manager === undefined ? [] : await readCommits(client, manager, true) };
  } catch (error) {
    if (!(error instanceof ProblemError)) throw error;
    const { code, message } = error.problem;
    const commitsNote =
      code === "forbidden"
        ? "only editors and operators see the Git commits"
        : `cannot read the Git commits: ${message}`;
    return { commits: [], commitsNote };
  }
}

/** Returns undefined if the history no longer has the event that created the version. */
function authorOf(events: readonly HistoryEvent[], declaredMs: number): string | undefined {
  const own = events.filter(
    ({ atMs, kind }) => atMs === declaredMs && ["declared", "held", "failed"].includes(kind),
  );
  // The leader starts a held update, which a user has requested earlier.
  const candidates = own.some(({ kind }) => kind === "held")
    ? [...events.filter(({ atMs, kind }) => atMs < declaredMs && kind === "held"), ...own]
    : own;
  const request = candidates.findLast(({ actor }) => actor === "user");
  if (request === undefined) return own.length > 0 ? "Muster" : undefined;
  // A program's name ends with the number of its replica.
  return request.by?.replace(/\/\d+$/, "") ?? "root";
}

/** Returns the version that a rollback restored at that time, while the history has the event. */
function restoredVersionOf(events: readonly HistoryEvent[], declaredMs: number): number | undefined {
  const [version] = events
    .filter(({ atMs }) => atMs === declaredMs)
    .flatMap(parseEvent)
    .flatMap((cause) => {
      if (cause.code === "version-rolled-back") return Number.parseInt(cause.fields.former);
      return cause.code === "rollback" ? Number(cause.fields.version) : [];
    });
  return version;
}

export function volumeKind(spec: DeploymentSpec, mount: VolumeMount): string {
  const { remote, csi, from } = mount;
  const { name, storage, stores, perReplica } = useOf(spec, mount);
  if (remote !== undefined) return `on a file server (${remote.type})`;
  if (csi !== undefined) return `CSI driver ${csi.driver}`;
  if (storage === "replicated" && !stores)
    return name === undefined ? "replicated, shared in the namespace" : `belongs to ${from}`;
  if (storage !== "plain") return storage;
  if (name === undefined) return "shared in the namespace";
  return perReplica === true ? "local, one per replica" : "local";
}

function secretsOf({
  initContainers,
  containers,
  document,
  configs = [],
  ownConfigs = [],
  configSets = [],
}: ReplicaTemplate): DeploymentDetails["secrets"] {
  const all = [...initContainers, ...containers];
  const files = all.flatMap((container) => container.files);
  const variables = all.flatMap(({ env }) => Object.entries(env));
  const usesOf = (name: string): readonly string[] => [
    ...variables.flatMap(([variable, value]) =>
      typeof value !== "string" && value.from === name ? `$${variable}` : [],
    ),
    ...files.flatMap(({ from, path }) => (from === name ? path : [])),
    ...configSets.flatMap(({ entries }) => entries.flatMap((one) => (one.from === name ? one.name : []))),
    ...ownConfigs.flatMap((one) => (one.name === name && one.registry ? `pulls from ${one.registry}` : [])),
  ];
  const named = [...configs, ...ownConfigs].filter(({ secret }) => secret === true);
  const paths = new Set(files.flatMap(({ secret, path }) => (secret === true ? path : [])));
  return [
    ...named.map((one) => ({
      // A key of a Kubernetes Secret is stored as `SECRET.KEY-DIGEST`.
      name: document === undefined ? one.name : one.name.replace(/-[\da-f]{12}$/, ""),
      version: embeddedConfigOf(configs, one.name)?.version,
      uses: [...new Set(usesOf(one.name))],
    })),
    ...[...paths].map((path) => ({ name: path.replace(/.*\//, ""), version: undefined, uses: [path] })),
  ];
}
