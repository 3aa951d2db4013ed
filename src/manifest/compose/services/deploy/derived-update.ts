/**
 * Sets the parts of `update` that depend on a service's whole spec: the order and the readiness timeout.
 *
 * `docker compose` ignores `order: start-first`, so files often set it for all services, including databases.
 * A web server beside its worker also looks like a database beside its backup service. Only the volume's
 * `x-muster-multi-writer` therefore lets a single replica overlap with its successor on a writable volume.
 */
import { deploymentName, type DeploymentSpec, type Mount } from "../../../../model/deployment/spec.ts";
import { allVolumeMountsOf, mainContainer } from "../../../../model/deployment/template.ts";
import { canonicalUpdate, orderConflict } from "../../../schemas/update-schema.ts";
import { expectFlag } from "../../files/expect.ts";
import { multiWriterKey } from "../../files/extension-keys.ts";
import { Report } from "../../files/report.ts";
import { memberOf, textOf, type MapTree, type Tree } from "../../files/tree.ts";
import { databaseDirectoryOf } from "../../volumes/anonymous-volumes.ts";
import { volumeNameOf } from "../../volumes/mount-lists.ts";
import { namedVolumesIn } from "../../volumes/volume-rules.ts";
import { readyWithinMsOf } from "../health.ts";
import type { ServiceContext } from "../service-context.ts";
import { isAwaitedToEnd } from "./awaited-job.ts";
import { dataBindsOf } from "../../../../model/storage/replica-data.ts";
import { canonicalTemplate } from "../../../tables/spec-fields.ts";

/** The `x-muster-multi-writer: true` of each volume that has it, by the volume's name in the file. */
type MultiWriterFlags = ReadonlyMap<string, Tree>;

/** Takes and returns the specs by service name. */
export function withDerivedUpdates(
  specs: ReadonlyMap<string, DeploymentSpec>,
  context: ServiceContext,
): ReadonlyMap<string, DeploymentSpec> {
  const flags = multiWriterFlagsOf(context);
  const all = [...specs.values()];
  return new Map(
    [...specs].map(([name, written]) => {
      const service = context.project.services.get(name)?.value;
      if (service?.kind !== "map") return [name, written];
      const spec = withSharedBinds(written, service, flags);
      const readyWithinMs = readyWithinMsOf(service, mainContainer(spec.template).probes, context.report);
      if (spec.job !== undefined || isAwaitedToEnd(spec, all))
        return [name, withJobOrder(spec, service, context)];
      const ordered = withOrder(spec, service, flags, context);
      return [name, { ...ordered, ...canonicalUpdate({ ...ordered.update, readyWithinMs }) }];
    }),
  );
}

function multiWriterFlagsOf({ project, report }: ServiceContext): MultiWriterFlags {
  const volumes = memberOf(project.tree, "volumes");
  const flags = new Map<string, Tree>();
  for (const [name, { value }] of volumes?.kind === "map" ? volumes.entries : []) {
    const flag = memberOf(value, multiWriterKey);
    if (flag !== undefined && expectFlag(flag, report) === true) flags.set(name, flag);
  }
  return flags;
}

function orderOf(service: MapTree): Tree | undefined {
  return memberOf(memberOf(memberOf(service, "deploy"), "update_config"), "order");
}

/**
 * A service with an `update` does not become a job, so a service that runs to completion gets no derived
 * settings. Its explicit `start-first` still counts where it needs no key, because deployed services rely on that.
 */
function withJobOrder(spec: DeploymentSpec, service: MapTree, context: ServiceContext): DeploymentSpec {
  const order = orderOf(service);
  if (order === undefined || textOf(order) !== "start-first") return spec;
  const quiet = { ...context, report: new Report(), downtimeAdvice: new Map() };
  const ordered = spec.job === undefined ? withOrder(spec, service, new Map(), quiet) : spec;
  if (ordered === spec)
    context.report.note(order.at, `order is ignored, because ${spec.name} runs to completion`);
  return ordered;
}

/** Sets `start-first` if the service or one of its volumes asks for it and it is safe. Otherwise says why not. */
function withOrder(
  spec: DeploymentSpec,
  service: MapTree,
  flags: MultiWriterFlags,
  { report, downtimeAdvice }: ServiceContext,
): DeploymentSpec {
  const order = orderOf(service);
  // A project folder or a host path takes its flag from the top-level volume of its name.
  const flagKeyOf = (name: string): string =>
    [...flags.keys()].find((key) => volumeNameOf(key) === name) ?? name;
  const folders = allVolumeMountsOf(spec.template)
    .filter(({ bare }) => bare)
    .map(({ volume }) => flagKeyOf(volume));
  const binds = [...bindNamesOf(spec, service).values()].map(flagKeyOf);
  const volumes = [...new Set([...namedVolumesIn(service), ...folders, ...binds])];
  const candidate = { ...spec, ...canonicalUpdate({ ...spec.update, order: "start-first" }) };
  const written = allVolumeMountsOf(spec.template).flatMap(({ readOnly, volume }) =>
    readOnly ? [] : volume,
  );
  const writable = volumes.filter(
    (volume) => written.includes(volumeNameOf(volume)) || binds.includes(volume),
  );
  const singleWriter = writable.filter((volume) => !flags.has(volume));
  // Several replicas write to their volumes at the same time anyway. A host folder would differ between machines.
  const isShared = textOf(order) === "start-first" && spec.replicas > 1 && binds.length === 0;
  const isDatabase =
    !isShared && writable.length > 0 && databaseDirectoryOf(mainContainer(spec.template).image) !== undefined;
  const conflict =
    orderConflict(candidate, spec.template) ??
    (isDatabase
      ? "cannot be start-first: two instances of a database must not run on the same files"
      : undefined);
  const edit =
    isShared || singleWriter.length === 0 ? undefined : multiWriterAdvice(singleWriter, binds.length > 0);
  const request = order?.kind === "text" ? order : volumes.flatMap((volume) => flags.get(volume) ?? [])[0];
  const stopsFirst = textOf(order) === "stop-first";
  if (request !== undefined && !stopsFirst) {
    if ((conflict ?? edit) === undefined) return candidate;
    const why =
      conflict === undefined ? `it has a writable volume; to avoid that, ${edit}` : `its order ${conflict}`;
    report.note(request.at, `the old replica of ${spec.name} stops first, because ${why}`);
  }
  if (conflict === undefined) {
    const reorder = "set deploy.update_config.order to start-first";
    const advice = edit === undefined ? reorder : stopsFirst ? `${reorder}, and ${edit}` : edit;
    downtimeAdvice.set(deploymentName(spec), advice);
  }
  return spec;
}

/** Marks the host paths that have the flag as storage that all machines share. */
function withSharedBinds(spec: DeploymentSpec, service: MapTree, flags: MultiWriterFlags): DeploymentSpec {
  const [names, flagged] = [bindNamesOf(spec, service), new Set(flags.keys().map(volumeNameOf))];
  const isShared = (mount: Mount): boolean => flagged.has(names.get(mount) ?? "");
  if (!names.keys().some(isShared)) return spec;
  const containers = spec.template.containers.map((container) => ({
    ...container,
    mounts: container.mounts.map((mount) => (isShared(mount) ? { ...mount, shared: true as const } : mount)),
  }));
  return { ...spec, template: canonicalTemplate({ ...spec.template, containers }) };
}

/** Returns a volume name for each bind mount with data, from its source as the file has it. */
function bindNamesOf({ template }: DeploymentSpec, service: MapTree): ReadonlyMap<Mount, string> {
  const list = memberOf(service, "volumes");
  const sources = new Map(
    (list?.kind === "list" ? list.items : []).map((item) => {
      const long = [memberOf(item, "source"), memberOf(item, "target")].map(textOf);
      const [source, target] = textOf(item)?.split(":") ?? long;
      return [target?.replace(/\/+$/, ""), source];
    }),
  );
  return new Map(
    dataBindsOf(template).map((one) => [one, volumeNameOf(sources.get(one.target) ?? one.source)]),
  );
}

function multiWriterAdvice(volumes: readonly string[], hasBinds: boolean): string {
  return `add ${multiWriterKey}: true to ${volumes.join(" and ")} in the top-level volumes, provided that ${hasBinds ? "all machines share the folder, and " : ""}two replicas may write there at the same time (uploads, but never a database)`;
}
