/**
 * Converts Compose files to deployment specs. The Compose project becomes a namespace, in which services find
 * each other by name.
 */
import type { DeploymentKey } from "../../api/deployments.ts";
import { setPrograms } from "./services/programs.ts";
import { refused, ok, type Outcome } from "../../model/outcome.ts";
import type { DeploymentName } from "../../model/ids.ts";
import type { FilePlace } from "../../model/problems/problem.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { holderNameOf } from "../../model/storage/guest-volume.ts";
import { volumeNameOf } from "./volumes/mount-lists.ts";
import { specOf } from "../manifest.ts";
import { orderFaults } from "../schemas/after-schema.ts";
import type { Fault } from "../yaml/source.ts";
import type { MissingPath } from "./volumes/inline-files.ts";
import { dependenciesOf, type Dependency } from "./services/dependencies.ts";
import { labelOf } from "../../model/deployment/dns-label.ts";
import { checkNetworks } from "./networks/network-rules.ts";
import { aliasesOf } from "./networks/aliases.ts";
import { readProject, type ComposeFile, type Project, type ProjectOptions } from "./files/project.ts";
import { noteJoinedLists } from "./files/joined-lists.ts";
import { checkPublished } from "./networks/port-conflicts.ts";
import { Report, type ComposeNote } from "./files/report.ts";
import { admittingIngress, hostsOfServices, declaresHosts } from "./services/hosts.ts";
import { draftOf } from "./services/service.ts";
import { reachOfServices } from "./networks/shared-networks.ts";
import type { ServiceContext, ImageBuild } from "./services/service-context.ts";
import { withDerivedUpdates } from "./services/deploy/derived-update.ts";
import type { ComposeHost } from "./files/compose-host.ts";
import { placeOf } from "../yaml/tree.ts";
import { memberOf, textOf, type MapTree } from "./files/tree.ts";
import { skippedTraefiks } from "./traefik/own-service.ts";
import { checkVolumes } from "./volumes/volume-rules.ts";
import { awaitedJobOf } from "./services/deploy/awaited-job.ts";
import { checkReplicatedVolumes, withGuests, composeCopiesWording } from "./volumes/replicated-volumes.ts";
import { noteSecretVariables } from "./secrets/listed-variables.ts";
import { shellWord } from "../../format/shell-quote.ts";
import type { FolderOptions } from "./volumes/fleet-data.ts";
import { resolveFolders, type ResolvedFolders } from "./volumes/project-folders.ts";
import { namedVolumesOf, type NamedVolume } from "./volumes/docker-names.ts";
import { declaredVolumesOf } from "./volumes/declared-volumes.ts";

export interface ComposeOptions extends ProjectOptions, FolderOptions {
  /** Overrides the project's name as the namespace. */
  readonly namespace?: string;
  /** Treats a variable without a value or a default as an error. */
  readonly refusesUnset?: boolean | undefined;
  /** Reads each service's `build`, and accepts a service that has no `image` beside it. */
  readonly build?: boolean | undefined;
  /** Without `build`: accepts a service that has no `image`, and lists it in `unbuilt`. */
  readonly keepsBuilds?: boolean;
  /** Called only where the result depends on the fleet. By default, nothing is deployed. */
  readonly isDeployed?: ServiceContext["isDeployed"];
}

export interface Composed extends ResolvedFolders {
  /** The specs, with dependencies first. The holders of the volumes with `x-muster-copies` precede the services. */
  readonly specs: readonly DeploymentSpec[];
  /** The top-level volumes, with or without copies. `hasName` marks a volume with Docker's `name`. */
  readonly volumes: readonly (DeploymentKey & { readonly hasName: boolean })[];
  /** The services without `x-hosts`. Any host names that they have come from Traefik labels. */
  readonly routed: readonly DeploymentName[];
  /** The images to build, by deployment name. Empty without the option `build`. */
  readonly builds: ReadonlyMap<string, ImageBuild>;
  /** The services that need an earlier build, by `NAMESPACE/NAME`, each with the error for a missing one. */
  readonly unbuilt: ReadonlyMap<string, Fault>;
  /** The position of each service, and of each volume under its holder's name, by `NAMESPACE/NAME`. */
  readonly places: ReadonlyMap<string, FilePlace>;
  /** For each service whose updates stop the old replica first, the edit that avoids this, if there is one. */
  readonly downtimeAdvice: ReadonlyMap<DeploymentName, string>;
  /** Warnings, with their positions. */
  readonly notes: readonly ComposeNote[];
  /** Bind mount sources that do not exist on this machine. */
  readonly missing: readonly MissingPath[];
  /** Services that are in the files but not enabled by any profile, or skipped. Their deployments are not pruned. */
  readonly off: readonly DeploymentKey[];
  /** The project as `NAMESPACE/APPLICATION`. `specs` holds all of its enabled services. */
  readonly project: string;
  /** The project's name in Docker. */
  readonly dockerProject: string;
  /** The absolute path of the project's folder. */
  readonly projectFolder: string;
  readonly namedVolumes: readonly NamedVolume[];
}

export function readCompose(
  files: readonly ComposeFile[],
  options: ComposeOptions,
  host: ComposeHost,
): Outcome<Composed, readonly Fault[]> {
  const report = new Report(options);
  const project = readProject(files, options, host, report);
  const missing = new Map<string, MissingPath>();
  const namespace = options.namespace ?? labelOf(project?.name ?? "");
  const builds = options.build === true ? new Map<string, ImageBuild>() : undefined;
  const downtimeAdvice = new Map<DeploymentName, string>();
  const unbuilt = options.keepsBuilds === true ? new Map<string, Fault>() : undefined;
  const { isDeployed = () => false } = options;
  const context = {
    composeHost: host,
    report,
    missing,
    replacements: new Map(),
    namespace,
    builds,
    unbuilt,
    downtimeAdvice,
    isDeployed,
  };
  const importCommand = importCommandOf(files, options);
  const resolved = project && resolveFolders({ ...context, project }, { ...options, importCommand });
  const { specs = [], skipped } =
    project === undefined
      ? {}
      : report.about([...project.services.keys()], () => deploymentsOf({ ...context, project }));
  const off = [...(project?.known ?? [])]
    .filter((service) => project?.services.has(service) === false || skipped?.has(service))
    .map((service) => ({ namespace, name: labelOf(service) }));
  const routed = [...(project?.services ?? [])].flatMap(([service, { value }]) =>
    value.kind === "map" && !declaresHosts(value) ? `${namespace}/${labelOf(service)}` : [],
  );
  const withJobs = withGuests(specs.map((spec) => awaitedJobOf(spec, specs) ?? spec));
  const {
    holders = [],
    names = [],
    named = [],
  } = project === undefined ? {} : declaredVolumesOf(project, namespace, withJobs, report);
  if (project !== undefined) checkReplicatedVolumes(withJobs, holders, project, report);
  return report.faults.length === 0
    ? ok({
        specs: [...holders, ...withJobs],
        volumes: names.map((name) => ({ namespace, name, hasName: named.includes(name) })),
        routed,
        builds: builds ?? new Map(),
        unbuilt: unbuilt ?? new Map(),
        places: placesOf(project, namespace),
        downtimeAdvice,
        notes: report.notes,
        missing: [...missing.values()],
        folders: resolved?.folders ?? [],
        blocked: resolved?.blocked ?? new Map(),
        off,
        dockerProject: project?.name ?? "",
        projectFolder: project?.folder ?? "",
        namedVolumes: project === undefined ? [] : namedVolumesOf(project),
        project: `${namespace}/${labelOf(project?.name ?? "")}`,
      })
    : refused(report.faults);
}

function importCommandOf(
  files: readonly ComposeFile[],
  { namespace, envFiles = [], profiles = [] }: ComposeOptions,
): string {
  const words = [
    ...files.flatMap(({ name }) => ["-f", name]),
    ...envFiles.flatMap((file) => ["--env-file", typeof file === "string" ? file : "PIPE"]),
    ...profiles.flatMap((profile) => ["--profile", profile]),
    ...(namespace === undefined ? [] : ["-n", namespace]),
  ];
  return `muster volume import ${words.map(shellWord).join(" ")}`;
}

function placesOf(project: Project | undefined, namespace: string): Composed["places"] {
  const places = new Map<string, FilePlace>();
  for (const [service, { key }] of project?.services ?? [])
    places.set(`${namespace}/${labelOf(service)}`, placeOf(key));
  const volumes = memberOf(project?.tree, "volumes");
  for (const [volume, { key }] of volumes?.kind === "map" ? volumes.entries : [])
    places.set(`${namespace}/${holderNameOf(volumeNameOf(volume))}`, placeOf(key));
  return places;
}

function deploymentsOf(context: ServiceContext): {
  readonly specs: readonly DeploymentSpec[];
  readonly skipped: ReadonlySet<string>;
} {
  const { project, report, namespace } = context;
  checkNetworks(project, report);
  checkVolumes(project, namespace, report);
  const names = namesOf(project, report);
  const aliases = aliasesOf(project, names, report);
  const reach = reachOfServices(project, { names, namespace }, report);
  const converted = hostsOfServices(context, aliases);
  const skipped = skippedTraefiks(context, converted);
  const specs = new Map<string, DeploymentSpec>();
  const needs = new Map<string, readonly Dependency[]>();
  for (const [service, { key, value }] of project.services) {
    if (skipped.has(service)) continue;
    const name = names.get(service) ?? service;
    if (value.kind !== "map") {
      if (value.kind === "nothing")
        report.refuse(key, `${service} is empty: a service must be a map with an image`);
      continue;
    }
    const draft = report.about([service], () => draftOf(name, value, context));
    const before = report
      .about([service], () => dependenciesOf(service, value, project, report))
      .filter((need) => !skipped.has(need.service));
    report.about([service], () => noteJoinedLists(value, report));
    needs.set(service, before);
    draft.setMap(
      "after",
      new Map(
        before.map(({ service: other, condition, from }) => [
          names.get(other) ?? other,
          { value: condition, from },
        ]),
      ),
    );
    setPrograms(value, draft);
    draft.setList("hosts", converted.hosts.get(service) ?? []);
    checkContainerName(value, report);
    draft.setList("aliases", aliases.get(service) ?? []);
    const { allow = [], apart } = reach.get(service) ?? {};
    draft.setList("allow", allow);
    if (apart !== undefined) draft.set("private", "true", apart);
    const spec = specOf(draft.document(), namespace, composeCopiesWording);
    // Store the project's name in the spec, because several projects may share a namespace through `-n`.
    if (spec.ok) specs.set(service, { ...spec.value, application: labelOf(project.name) });
    else draft.reportErrors(spec.error, report);
  }
  noteSecretVariables(project.secretVariables, [...specs.values()], context);
  checkOrder(specs, needs, report);
  checkPublished(specs, project, report);
  const complete = withDerivedUpdates(specs, context);
  return {
    specs: admittingIngress(inOrder(needs).flatMap((service) => complete.get(service) ?? [])),
    skipped,
  };
}

/** Reports errors in `depends_on`, such as cycles. A cycle is reported at its first service. */
function checkOrder(
  specs: ReadonlyMap<string, DeploymentSpec>,
  needs: ReadonlyMap<string, readonly Dependency[]>,
  report: Report,
): void {
  const services = new Map([...specs].map(([service, spec]) => [deploymentName(spec), service]));
  const placeOfNeed = (waiting: DeploymentName, awaited: DeploymentName): FilePlace => {
    const own = needs.get(services.get(waiting) ?? "") ?? [];
    const need = own.find(({ service }) => service === services.get(awaited));
    return need === undefined ? {} : placeOf(need.from.at);
  };
  for (const fault of orderFaults([...specs.values()], placeOfNeed)) report.refuse(fault, fault.message);
}

function namesOf({ services }: Project, report: Report): ReadonlyMap<string, string> {
  const names = new Map<string, string>();
  for (const [service, { key }] of services) {
    const name = labelOf(service);
    const other = [...names].find(([, taken]) => taken === name)?.[0];
    if (other !== undefined)
      report.refuse(
        key,
        `${service} and ${other} both map to the deployment name ${name}: rename one of them`,
      );
    names.set(service, name);
  }
  return names;
}

function checkContainerName(service: MapTree, report: Report): void {
  const name = memberOf(service, "container_name");
  const replicas =
    textOf(memberOf(memberOf(service, "deploy"), "replicas")) ?? textOf(memberOf(service, "scale"));
  if (name !== undefined && Number(replicas ?? "1") > 1)
    report.refuse(name.at, `container_name cannot be used with ${replicas ?? ""} replicas: remove it`);
}

/** Sorts services with their dependencies first. Services in a cycle keep their file order. */
function inOrder(needs: ReadonlyMap<string, readonly Dependency[]>): readonly string[] {
  const ordered = new Set<string>();
  const visited = new Set<string>();
  const visit = (service: string): void => {
    if (visited.has(service)) return;
    visited.add(service);
    for (const need of needs.get(service) ?? []) visit(need.service);
    ordered.add(service);
  };
  for (const service of needs.keys()) visit(service);
  return [...ordered];
}
