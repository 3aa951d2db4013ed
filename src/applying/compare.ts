/** Compares a checkout's declarations with the fleet, for a caller that polls and applies only the differences. */
import type { MusterClient } from "../client/muster-client.ts";
import { deploymentsIn, documentsIn, type Declaration } from "../model/deployment/declaration.ts";
import { deploymentName, type DeploymentSpec } from "../model/deployment/spec.ts";
import type { DeploymentView } from "../model/views.ts";
import { asApplication, type Declared, type Key, type Resolved } from "./declared.ts";
import { hostMovesOf } from "./deployments/host-moves.ts";
import { withImagePort } from "./deployments/image-ports.ts";
import { imageVolumeResolver } from "./deployments/image-volumes.ts";
import { withKeptTemplate } from "./deployments/kept-templates.ts";
import { syncStatusOf, type SyncStatus } from "./deployments/sync-status.ts";
import { documentChangeOf } from "./documents/document-kind.ts";
import { findOrphanDocuments } from "./documents/orphans.ts";
import type { Projects } from "./projects.ts";
import { formatMessage, resolveObjects } from "./resolved.ts";
import { resolveVolumes } from "./volumes/resolve.ts";
import { holdersOf } from "../model/storage/held-mounts.ts";
import { isAwaitedJob } from "./deployments/outdated-jobs.ts";
import { sleepNotes } from "./deployments/notes/sleep.ts";
import { exposureNotes, openingStart } from "./deployments/notes/ports.ts";
import { endedReachMessages } from "./deployments/notes/ended-reach.ts";

/** How a deployment or document differs from its declaration. */
export interface Drift extends Pick<SyncStatus, "has" | "fields"> {
  readonly name: string;
  /** The application that it belongs to now. */
  readonly application?: string | undefined;
}

export interface DesiredDeployment extends Drift, SyncStatus {
  /** The names in the deployment's `after` field, and the holders of its shared volumes. */
  readonly after: readonly string[];
  /** The deployments to which the files move some of this deployment's ingress host names. */
  readonly newHostOwners: readonly string[];
  /** Whether the deployment exists and should have replicas, but none is running. */
  readonly isDown: boolean;
  /** Another deployment waits for this one to complete. */
  readonly isAwaited?: boolean;
}

/** `specs` and `notes` include those of the Kubernetes workloads. */
export interface Comparison extends Omit<Projects, "kubernetes"> {
  readonly resolved: Resolved | undefined;
  readonly areVolumesResolved: true;
  /** The disabled services, and the volumes that the files no longer declare but that are still needed. */
  readonly kept: readonly Key[];
  readonly deployments: readonly DesiredDeployment[];
  readonly documents: readonly (Key & Drift)[];
  /** The application's documents that the files no longer declare. */
  readonly orphans: readonly Key[];
  /** The documents that differ, and the workloads and volumes outside the files that must change with the files. */
  readonly pending: readonly Declaration[];
  /** One message for each workload that waits for a missing object. */
  readonly waiting: readonly string[];
}

interface CompareOptions {
  readonly application: string;
  /** The active deployments of the files' one namespace. */
  readonly views: readonly DeploymentView[];
  readonly prune: boolean;
  /** Keeps the port that an earlier apply inferred for a host, so that no registry is asked. */
  readonly keepsPort: boolean;
}

export async function compare(
  client: MusterClient,
  { kubernetes, ...projects }: Projects,
  { application, views, prune, keepsPort }: CompareOptions,
): Promise<Comparison> {
  const withPorts = await Promise.all(
    projects.specs.map((spec) =>
      withImagePort(client, spec, {
        isFromTraefik: projects.routed.includes(deploymentName(spec)),
        keepsPort,
      }),
    ),
  );
  const services = projects.specs.filter((spec) => projects.services.includes(deploymentName(spec)));
  const declarations = withPorts.map(({ spec }) => ({ kind: "deployment", spec }) as const);
  const withObjects = await resolveObjects(client, asApplication({ declarations, kubernetes }, application), {
    prune,
  });
  const { resolved } = withObjects;
  const messages = [...(resolved?.messages ?? [])];
  const declared = await resolveVolumes(
    client,
    { ...withObjects, composeVolumes: projects.composeVolumes, kept: projects.off },
    { prune, onMessages: async (more) => void messages.push(...more) },
  );
  const foreignVolumes = new Set<Key>(
    deploymentsIn(declared.declarations).filter(
      (spec) => spec.holder !== undefined && spec.application !== application,
    ),
  );
  const isOutside = (key: Key): boolean =>
    foreignVolumes.has(key) || resolved?.workloads.get(deploymentName(key))?.isWritten === false;
  const withVolumes = imageVolumeResolver(client, { services: projects.services, resolved });
  const specs = await Promise.all(
    deploymentsIn(declared.declarations)
      .filter((spec) => !isOutside(spec))
      .map(async (spec) => {
        if (resolved?.workloads.has(deploymentName(spec)) === true) return spec;
        const view = views.find(({ name }) => name === spec.name);
        return withVolumes(await withKeptTemplate(client, spec, view, services), view);
      }),
  );
  const documents = compareDocuments(declared);
  const differing = new Set(documents.flatMap(({ name, has }) => (has === "same" ? [] : name)));
  const ended = await endedReachMessages(client, specs, views, { services: projects.services, resolved });
  const exposures = await exposureNotes(client, specs, views, projects);
  const { warning = [], note = [] } = Object.groupBy(messages, ({ severity }) => severity);
  return {
    ...projects,
    specs,
    kept: declared.kept ?? [],
    areVolumesResolved: true,
    // Warnings come first, because a caller may keep only the first lines.
    notes: [
      ...warning.map((one) => `warning: ${formatMessage(one)}`),
      ...ended.map(formatMessage),
      ...specs
        .flatMap((spec) => exposures(spec).map(({ reason }) => `${spec.name}: ${reason}`))
        .filter((line) => line.includes(openingStart)),
      ...projects.notes,
      ...withPorts
        .flatMap(({ notes }) => notes)
        .flatMap((one) => (one.kind === "host-port" ? one.reason : [])),
      ...specs.flatMap((spec) => sleepNotes(spec).map(({ reason }) => `${spec.name}: ${reason}`)),
      ...note.map(formatMessage),
    ],
    resolved,
    deployments: await compareDeployments(client, specs, views),
    documents,
    orphans: await findOrphanDocuments(client, declared),
    pending: declared.declarations.filter(({ spec }) => differing.has(spec.name) || isOutside(spec)),
    waiting: [...(resolved?.workloads.values() ?? [])].flatMap(({ key, missing, isWritten }) =>
      isWritten && missing.length > 0 ? `${key.name} waits for ${missing.join(", ")}` : [],
    ),
  };
}

function compareDocuments(declared: Declared): Comparison["documents"] {
  return documentsIn(declared.declarations).map((spec) => {
    const { namespace, name, action, fields } = documentChangeOf(spec, declared);
    const has = action === "none" ? "same" : action === "create" ? "nothing" : "other-fields";
    const { application } = declared.resolved?.documents.get(deploymentName(spec))?.before ?? {};
    // Applications may share a Namespace, which stays with the first.
    return {
      namespace,
      name,
      has,
      fields: fields.map(({ path }) => path),
      ...(has !== "same" && { application }),
    };
  });
}

async function compareDeployments(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
  views: readonly DeploymentView[],
): Promise<readonly DesiredDeployment[]> {
  const moves = hostMovesOf({ specs, live: views, pruned: [], isOperator: false });
  const deployments: DesiredDeployment[] = [];
  for (const spec of specs) {
    const view = views.find(({ name }) => name === spec.name);
    deployments.push({
      name: spec.name,
      application: view?.spec.application,
      after: [
        ...Object.keys(spec.after ?? {}).map((name) => name.replace(`${spec.namespace}/`, "")),
        ...holdersOf(spec).map(({ name }) => name),
      ],
      newHostOwners: moves.find(({ from }) => from.name === spec.name)?.to.map(({ name }) => name) ?? [],
      isAwaited: isAwaitedJob(spec, specs),
      isDown: spec.replicas > 0 && view?.running === 0,
      ...(await syncStatusOf(client, spec, view)),
    });
  }
  return deployments;
}
